package backups

import (
	"bufio"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/private"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func SnapshotCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Save, inspect and restore backups of the cluster",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(snapshotSaveCommand(a), snapshotRestoreCommand(a), snapshotInspectCommand(a))
	return cmd
}

// SnapshotInfo describes a backup file in the output of the snapshot commands.
type SnapshotInfo struct {
	fsm.BackupHeader
	File   string `json:"file"`
	Size   int64  `json:"size,string"`
	SHA256 string `json:"sha256"`
	// History is nil if the backup has no usage history.
	History  *backupfile.History `json:"history,omitempty"`
	hasState bool
	dayFiles []string
}

func infoOf(f backupfile.File) SnapshotInfo {
	return SnapshotInfo{BackupHeader: f.Header, SHA256: hex.EncodeToString(f.Sum[:]), History: f.History, hasState: f.HasState, dayFiles: f.DayFiles}
}

// readSnapshotFile opens and verifies a backup. If the whole argument is true, readSnapshotFile also decodes the
// replicated state and the usage history in the backup.
func readSnapshotFile(name string, whole bool) (info SnapshotInfo, err error) {
	f, err := os.Open(name)
	if err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %s", name, files.Message(err))
	}
	defer f.Close()
	var magic [2]byte
	if _, err := f.ReadAt(magic[:], 0); err == nil && magic == [2]byte{0x1f, 0x8b} {
		return info, cli.Exitf(cli.ExitError1, "%s is compressed with gzip: decompress it first, or pipe it through gunzip and use - as the file", name)
	}
	b, err := backupfile.Check(f, whole)
	if err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %w", name, err)
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %s", name, files.Message(err))
	}
	info = infoOf(b)
	info.File, info.Size = name, size
	return info, nil
}

type saveOptions struct{ force, noHistory bool }

func snapshotSaveCommand(a *cli.App) *cobra.Command {
	var o saveOptions
	cmd := &cobra.Command{
		Use:   "save FILE",
		Short: "Write a backup of the cluster to a new file",
		Long: `Downloads a backup from the leader, verifies it, and writes it to FILE, which
only its owner can read. The backup includes every change that was acknowledged
before the command started, and the usage history. If FILE is -, the backup goes
to stdout and the summary to stderr. Discard that output unless the command exits
with 0.

Warning: a backup contains the cluster's private key and the private keys that
sign borrow tokens. Protect it as you would protect those keys. It also contains
the licenses, sessions and leases. Session secrets and access tokens are stored
only as digests.`,
		Example: `  seatkeeper snapshot save cluster.backup
  seatkeeper snapshot save - | gzip > cluster.backup.gz`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			summary, save := a, saveSnapshot
			if isStdout(a, args[0]) {
				summary, save = a.OnStderr(), streamSnapshot
			}
			info, err := save(cmd.Context(), a, args[0], o)
			if err != nil {
				return err
			}
			if h := info.History; h != nil && h.Error != "" {
				a.Warnf("the backup has the whole state, but not all of the usage history: %s", h.Error)
			}
			return summary.Print(info, func(t *cli.Table) {
				t.Text("saved %s: raft index %d, %s, sha256 %s", info.File, info.Index, humanize.IBytes(uint64(info.Size)), info.SHA256)
			})
		},
	}
	cmd.Flags().BoolVar(&o.force, "force", false, "overwrite FILE if it exists")
	cmd.Flags().BoolVar(&o.noHistory, "no-history", false, "leave out the usage history")
	return cmd
}

func saveSnapshot(ctx context.Context, a *cli.App, name string, o saveOptions) (info SnapshotInfo, err error) {
	if _, err := os.Lstat(name); err == nil && !o.force {
		return info, cli.Exitf(cli.ExitError1, "%s already exists: choose another name or add --force", name)
	}
	if target, err := os.Stat(name); err == nil && !target.Mode().IsRegular() {
		return info, cli.Exitf(cli.ExitError1, "%s is not a regular file: choose another name, or use - and redirect stdout", name)
	}
	tmp := name + ".tmp"
	f, err := private.Create(tmp, os.O_TRUNC, private.Access{})
	if err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %s", tmp, files.Message(err))
	}
	defer func() {
		f.Close()
		os.Remove(tmp) // on success, the file has already been renamed
	}()
	if info, err = downloadSnapshot(ctx, a, f, o); err != nil {
		return info, err
	}
	if err := errors.Join(f.Chmod(0o600), f.Sync(), f.Close()); err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %s", tmp, files.Message(err))
	}
	if err := atomicfile.Rename(tmp, name); err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %w", name, err)
	}
	_ = atomicfile.SyncDir(filepath.Dir(name)) // best effort: some file systems cannot sync a directory
	info.File = name
	return info, nil
}

// isStdout reports whether a file name is "-" or another name of stdout, such as /dev/stdout.
func isStdout(a *cli.App, name string) bool {
	stdout, ok := a.Stdout.(*os.File)
	if !ok || name == "-" {
		return name == "-"
	}
	open, openErr := stdout.Stat()
	named, namedErr := os.Stat(name)
	return openErr == nil && namedErr == nil && os.SameFile(open, named)
}

func streamSnapshot(ctx context.Context, a *cli.App, name string, o saveOptions) (SnapshotInfo, error) {
	if cli.IsTerminal(a.Stdout) {
		return SnapshotInfo{}, cli.Usagef("a backup cannot be written to a terminal: redirect stdout, or name a file")
	}
	info, err := downloadSnapshot(ctx, a, a.Stdout, o)
	info.File = name
	return info, err
}

// downloadSnapshot copies a backup from the cluster to w, and verifies it on the way.
func downloadSnapshot(ctx context.Context, a *cli.App, w io.Writer, o saveOptions) (info SnapshotInfo, err error) {
	a.KeepPrivate(w)
	c, err := a.Dial(0)
	if err != nil {
		return info, err
	}
	defer c.Close()
	toCheck, checker := io.Pipe()
	checked := make(chan error, 1)
	go func() {
		b, err := backupfile.Check(toCheck, false)
		if err == nil {
			info = infoOf(b)
		}
		_, _ = io.Copy(io.Discard, toCheck) // let the download finish after an error
		checked <- err
	}()
	bar := view.NewBar(a, "saving", 0)
	out := bufio.NewWriterSize(w, 1<<20)
	save := c.Client.SaveSnapshot
	if o.noHistory {
		save = c.Client.SaveState
	}
	err = save(ctx, io.MultiWriter(out, checker, bar))
	checker.Close()
	checkErr := <-checked
	bar.End()
	if err != nil {
		return info, cli.APIError(err)
	}
	if newer, ok := errors.AsType[*fsm.NewerError](checkErr); ok {
		return info, cli.Exitf(cli.ExitError1, "backup not saved: %w: use the same seatkeeper version as the cluster", newer)
	}
	if checkErr != nil {
		return info, fmt.Errorf("the backup that the cluster sent is incomplete or corrupt: %w", checkErr)
	}
	info.Size = bar.Done
	return info, out.Flush()
}

func snapshotInspectCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "inspect FILE",
		Short:       "Verify a backup and show its contents, without contacting a cluster",
		Example:     `  seatkeeper snapshot inspect cluster.backup`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			path, err := a.InputPath(args[0], maxBackupFile)
			if err != nil {
				return err
			}
			info, err := readSnapshotFile(path, true)
			if err != nil {
				return err
			}
			lacking := len(info.dayFiles) - len(findDayFiles(a, info, true))
			info.File = args[0]
			err = a.Print(info, func(t *cli.Table) {
				for _, row := range [][2]any{
					{"file", info.File}, {"size", humanize.IBytes(uint64(info.Size))}, {"sha256", info.SHA256}, {"format", info.Format},
					{"log version", max(info.LogVersion, fsm.FirstVersion)}, {"cluster", info.ClusterID}, {"raft index", info.Index}, {"term", info.Term},
					{"cluster time", time.Duration(info.ClusterTime).Round(time.Millisecond)},
					{"made", info.MadeAt.Format(time.RFC3339) + " by " + info.MadeBy + ", version " + info.Version},
					{"licences", info.Licenses}, {"sessions", info.Sessions}, {"leases", info.Leases}, {"seats in use", info.SeatsInUse},
					{"usage history", describeHistory(info.History)}, {"settings", cmp.Or(info.Settings, "none recorded")},
				} {
					t.Row(row[0], row[1])
				}
			})
			if err == nil && lacking > 0 {
				return cli.Exitf(cli.ExitError1, "the backup's state is intact, but its usage history lacks %s", cli.Plural(lacking, "day"))
			}
			return err
		},
	}
}

func snapshotRestoreCommand(a *cli.App) *cobra.Command {
	var yes, forceID, rehearsal, historyOnly bool
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the state of all tenants with a backup (- for stdin)",
		Long: `Verifies the backup, sends it to the leader, and replaces the state of all nodes
with it. Sessions in the backup remain valid and get a full TTL. Fencing tokens
and cluster time never go backward.

The command first shows on stderr which cluster made the backup, when, and how
many licenses it holds. A backup does not contain the nodes' configuration, so
the command warns if this cluster lacks settings that the backup's cluster had.

Sessions and leases that were created after the backup are lost. Their holders
may still be using the seats, so each feature is fenced: it grants no seats
until its longest possible lease has expired.

The backup's usage history is added to the cluster's. A scheduled backup keeps
the history of past days in the directory "history" next to it.

Warning: never use --force-cluster-id while the original cluster is still
running. That flag is for restoring into a new cluster that replaces a lost one.
The new cluster then takes over the lost cluster's ID, to which licenses may be
bound. To test a backup on another cluster, use --rehearsal instead.

See docs/operate/disaster-recovery.md.`,
		Example: `  seatkeeper snapshot restore cluster.backup
  gunzip < cluster.backup.gz | seatkeeper snapshot restore - --yes`,
		Annotations: cli.Traits(cli.HighImpact),
		Args:        cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := a.InputPath(args[0], maxBackupFile)
			if err != nil {
				return err
			}
			info, err := readSnapshotFile(path, false)
			if err != nil {
				return err
			}
			days := findDayFiles(a, info, false)
			switch {
			case historyOnly && info.History == nil:
				return cli.Exitf(cli.ExitError1, "%s has no usage history", a.Named(path))
			case historyOnly:
				return restoreOnlyHistory(cmd.Context(), a, info, days)
			case !info.hasState:
				return cli.Exitf(cli.ExitError1, "%s has only usage history: add --history-only", a.Named(path))
			}
			describeBackup(a, info)
			if err := confirmRestore(a, yes); err != nil {
				return err
			}
			return restoreSnapshot(cmd.Context(), a, info, days, forceID, rehearsal)
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for a confirmation")
	cmd.Flags().BoolVar(&forceID, "force-cluster-id", false, "restore a backup from another cluster and take over that cluster's ID")
	cmd.Flags().BoolVar(&historyOnly, "history-only", false, "only add the backup's usage history, and leave the state unchanged")
	cmd.Flags().BoolVar(&rehearsal, "rehearsal", false, "restore a backup from another cluster into this test cluster, which can never affect the original")
	cmd.MarkFlagsMutuallyExclusive("history-only", "force-cluster-id", "rehearsal")
	return cmd
}

// describeBackup lets the user notice a wrong file, such as a backup of the empty cluster that replaces a lost one.
func describeBackup(a *cli.App, info SnapshotInfo) {
	fmt.Fprintf(a.Stderr, "The backup was made by cluster %s at %s (%s ago), and holds %s.\n", cli.Printable(info.ClusterID),
		info.MadeAt.Format(time.RFC3339), time.Since(info.MadeAt).Round(time.Second), cli.Plural(info.Licenses, "license"))
	if info.Licenses == 0 {
		a.Warnf("the backup has no licenses: if you are replacing a lost cluster, choose a backup from before the loss")
	}
}

// confirmRestore asks for confirmation. If stdin is not a terminal, the user must pass --yes instead.
func confirmRestore(a *cli.App, yes bool) error {
	if yes {
		return nil
	}
	if !a.Interactive() {
		return cli.Usagef("a restore discards all changes made since the backup, including changes to licenses and policies: add --yes to confirm")
	}
	fmt.Fprint(a.Stderr, restorePrompt)
	return a.Confirm()
}

const restorePrompt = "It will replace the state of all tenants, including their licenses and policies.\n" +
	"Sessions, leases, license changes and policy changes since then will be lost.\n"

func restoreSnapshot(ctx context.Context, a *cli.App, info SnapshotInfo, days []string, forceID, rehearsal bool) error {
	f, err := os.Open(info.File)
	if err != nil {
		return cli.Exitf(cli.ExitError1, "%s: %s", info.File, files.Message(err))
	}
	defer f.Close()
	return a.WithConn(func(c *cli.Conn) error {
		bar := view.NewBar(a, "sending", info.Size)
		upload := &view.CountedFile{File: f, Bar: bar}
		var r *pb.SnapshotRestoreResponse
		if rehearsal {
			r, err = c.Client.RehearseRestore(ctx, upload)
		} else {
			r, err = c.Client.RestoreSnapshot(ctx, upload, forceID)
		}
		bar.End()
		if err != nil {
			return cli.APIError(err)
		}
		if r.HistoryError == "" {
			if err := restoreHistory(ctx, a, c, days); err != nil {
				r.HistoryError = err.Error()
			}
		}
		if r.CaDiffers {
			a.Warnf("the backup was made by a cluster with another CA, so clients that trust only that CA cannot connect: give them this cluster's CA certificate, or switch the nodes to the old CA (see docs/deploy/tls.md)")
		}
		if len(r.MissingSettings) > 0 {
			a.Warnf("the cluster that made the backup had settings that this cluster lacks (%s): a backup does not contain them, so copy them from the old seatkeeper.yaml to every node, and restart the nodes one at a time", cli.Printable(strings.Join(r.MissingSettings, ", ")))
		}
		if len(r.TrustedKeysAdded) > 0 {
			a.Warnf("the cluster now also trusts these vendor keys from the backup: %s; remove any that you no longer trust with `seatkeeper license untrust ID`", strings.Join(r.TrustedKeysAdded, ", "))
		}
		err = a.Print(r, func(t *cli.Table) {
			t.Text("restored %s (raft index %d) at raft index %d: %s, %s, sha256 %s", a.Named(info.File), r.BackupRaftIndex, r.RaftIndex, cli.Plural(r.Sessions, "session"), cli.Plural(r.Leases, "lease"), r.Sha256)
			t.Text("checkouts resume in %v at the latest; each feature is fenced until its longest possible lease has expired", (time.Duration(r.CheckoutsWaitMs) * time.Millisecond).Round(time.Second))
		})
		if err == nil && r.HistoryError != "" {
			return historyNotRestored(r.HistoryError)
		}
		return err
	})
}
