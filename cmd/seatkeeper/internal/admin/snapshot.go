package admin

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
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
}

// readSnapshotFile opens and verifies a backup. If the whole argument is true, readSnapshotFile also decodes the
// replicated state in the backup.
func readSnapshotFile(name string, whole bool) (info SnapshotInfo, err error) {
	f, err := os.Open(name)
	if err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %s", name, files.Message(err))
	}
	defer f.Close()
	read := fsm.CheckBackup
	if whole {
		read = fsm.ReadBackup
	}
	b, err := read(f)
	if err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %w", name, err)
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %s", name, files.Message(err))
	}
	return SnapshotInfo{b.Header, name, size, hex.EncodeToString(b.Sum[:])}, nil
}

func snapshotSaveCommand(a *cli.App) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "save FILE",
		Short: "Write a backup of the cluster to a new file",
		Long: `Downloads a backup from the leader, verifies it, and writes it to FILE, which
only its owner can read. The backup includes every change that was acknowledged
before the command started.

Warning: a backup contains the cluster's private key and the private keys that
sign borrow tokens. Protect it as you would protect those keys. It also contains
the licenses, sessions and leases. Session secrets and access tokens are stored
only as digests.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			info, err := saveSnapshot(cmd.Context(), a, args[0], force)
			if err != nil {
				return err
			}
			return a.Print(info, func(t *cli.Table) {
				t.Text("saved %s: raft index %d, %s, sha256 %s", info.File, info.Index, byteCount(info.Size), info.SHA256)
			})
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "overwrite FILE if it exists")
	return cmd
}

func saveSnapshot(ctx context.Context, a *cli.App, name string, force bool) (info SnapshotInfo, err error) {
	if _, err := os.Lstat(name); err == nil && !force {
		return info, cli.Exitf(cli.ExitError1, "%s already exists: choose another name or add --force", name)
	}
	tmp := name + ".tmp"
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %s", tmp, files.Message(err))
	}
	defer func() {
		f.Close()
		os.Remove(tmp) // on success, the file has already been renamed
	}()
	c, err := a.Dial(0)
	if err != nil {
		return info, err
	}
	defer c.Close()
	bar := newBar(a, "saving", 0)
	out := bufio.NewWriterSize(f, 1<<20)
	err = c.Client.SaveSnapshot(ctx, io.MultiWriter(out, bar))
	bar.End()
	if err != nil {
		return info, cli.APIError(err)
	}
	if err := errors.Join(f.Chmod(0o600), out.Flush(), f.Sync()); err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %s", tmp, files.Message(err))
	}
	info, err = readSnapshotFile(tmp, false)
	if newer := (*fsm.NewerError)(nil); errors.As(err, &newer) {
		return info, cli.Exitf(cli.ExitError1, "backup not saved: %w: use the same seatkeeper version as the cluster", newer)
	}
	if err != nil {
		return info, fmt.Errorf("the backup that the cluster sent is incomplete or corrupt: %w", err)
	}
	if err := os.Rename(tmp, name); err != nil {
		return info, cli.Exitf(cli.ExitError1, "%s: %w", name, err)
	}
	_ = atomicfile.SyncDir(filepath.Dir(name)) // best effort: some file systems cannot sync a directory
	info.File = name
	return info, nil
}

func snapshotInspectCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "inspect FILE",
		Short: "Verify a backup and show its contents, without contacting a cluster",
		Args:  cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			info, err := readSnapshotFile(args[0], true)
			if err != nil {
				return err
			}
			return a.Print(info, func(t *cli.Table) {
				for _, row := range [][2]any{
					{"file", info.File}, {"size", byteCount(info.Size)}, {"sha256", info.SHA256}, {"format", info.Format},
					{"log version", max(info.LogVersion, fsm.FirstVersion)}, {"cluster", info.ClusterID}, {"raft index", info.Index}, {"term", info.Term},
					{"cluster time", time.Duration(info.ClusterTime).Round(time.Millisecond)},
					{"made", info.MadeAt.Format(time.RFC3339) + " by " + info.MadeBy + ", version " + info.Version},
					{"licences", info.Licences}, {"sessions", info.Sessions}, {"leases", info.Leases}, {"seats in use", info.SeatsInUse},
				} {
					t.Row(row[0], row[1])
				}
			})
		},
	}
}

func snapshotRestoreCommand(a *cli.App) *cobra.Command {
	var yes, forceID bool
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the state of the cluster with a backup",
		Long: `Verifies the backup, sends it to the leader, and replaces the state of all nodes
with it. Sessions in the backup remain valid and get a full TTL. Fencing tokens
and cluster time never go backward.

Sessions and leases that were created after the backup are lost. Their holders
may still be using the seats, so each feature is fenced: it grants no seats
until its longest possible lease has expired.

Warning: never use --force-cluster-id while the original cluster is still
running. That flag is for restoring into a new cluster that replaces a lost one.
The new cluster then takes over the lost cluster's ID, to which licenses may be
bound.

See docs/disaster-recovery.md.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			info, err := readSnapshotFile(args[0], false)
			if err != nil {
				return err
			}
			if err := confirmRestore(a, info, yes); err != nil {
				return err
			}
			return restoreSnapshot(cmd.Context(), a, info, forceID)
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for a confirmation")
	cmd.Flags().BoolVar(&forceID, "force-cluster-id", false, "restore a backup from another cluster and take over that cluster's ID")
	return cmd
}

// confirmRestore asks for confirmation. If stdin is not a terminal, the user must pass --yes instead.
func confirmRestore(a *cli.App, info SnapshotInfo, yes bool) error {
	if yes {
		return nil
	}
	in, ok := a.Stdin.(*os.File)
	if !ok || !cli.IsTerminal(in) {
		return cli.Usagef("a restore discards all changes made since the backup, including changes to licenses and policies: add --yes to confirm")
	}
	fmt.Fprint(a.Stderr, restorePrompt(info.MadeAt))
	answer, _ := bufio.NewReader(in).ReadString('\n')
	if strings.TrimSpace(answer) != "yes" {
		return cli.Exitf(cli.ExitError1, "nothing was changed")
	}
	return nil
}

func restorePrompt(madeAt time.Time) string {
	return fmt.Sprintf("The backup from %s (%s ago) will replace the state of all tenants, including their licenses and policies.\n"+
		"Sessions, leases, license changes and policy changes since then will be lost.\nType yes to continue: ",
		madeAt.Local().Format("2006-01-02 15:04:05"), time.Since(madeAt).Round(time.Second))
}

func restoreSnapshot(ctx context.Context, a *cli.App, info SnapshotInfo, forceID bool) error {
	f, err := os.Open(info.File)
	if err != nil {
		return cli.Exitf(cli.ExitError1, "%s: %s", info.File, files.Message(err))
	}
	defer f.Close()
	c, err := a.Dial(0)
	if err != nil {
		return err
	}
	defer c.Close()
	bar := newBar(a, "sending", info.Size)
	r, err := c.Client.RestoreSnapshot(ctx, &countedFile{f, bar}, forceID)
	bar.End()
	if err != nil {
		return cli.APIError(err)
	}
	return a.Print(r, func(t *cli.Table) {
		t.Text("restored %s (raft index %d) at raft index %d: %s, %s, sha256 %s", info.File, r.BackupRaftIndex, r.RaftIndex, cli.Plural(r.Sessions, "session"), cli.Plural(r.Leases, "lease"), r.Sha256)
		t.Text("checkouts resume in %v at the latest; each feature is fenced until its longest possible lease has expired", (time.Duration(r.CheckoutsWaitMs) * time.Millisecond).Round(time.Second))
	})
}

// countedFile is a file that updates a progress bar as it is read.
type countedFile struct {
	*os.File
	bar *Bar
}

func (c *countedFile) Read(p []byte) (int, error) {
	n, err := c.File.Read(p)
	_, _ = c.bar.Write(p[:n])
	return n, err
}

func (c *countedFile) Seek(offset int64, whence int) (int64, error) {
	c.bar.Done = 0
	return c.File.Seek(offset, whence)
}

// TransferRedraw is the minimum interval between redraws of a progress bar.
const TransferRedraw = 100 * time.Millisecond

// Bar is a progress bar for a transfer. The bar is drawn only if stderr is a terminal.
type Bar struct {
	W           io.Writer // nil if there is no terminal
	What        string
	Done, Total int64 // in bytes; Total is 0 if the size is unknown
	drawn       time.Time
}

func newBar(a *cli.App, what string, total int64) *Bar {
	b := &Bar{What: what, Total: total}
	if cli.IsTerminal(a.Stderr) {
		b.W = a.Stderr
	}
	return b
}

func (b *Bar) Write(p []byte) (int, error) {
	b.Done += int64(len(p))
	if b.W != nil && time.Since(b.drawn) >= TransferRedraw {
		b.drawn = time.Now()
		fmt.Fprintf(b.W, "\r\x1b[K%s", b.Text())
	}
	return len(p), nil
}

func (b *Bar) Text() string {
	if b.Total == 0 {
		return fmt.Sprintf("%s %s", b.What, byteCount(b.Done))
	}
	const width = 30
	full := int(min(b.Done, b.Total) * width / b.Total)
	return fmt.Sprintf("%s [%s%s] %3d%% of %s", b.What, strings.Repeat("=", full), strings.Repeat(" ", width-full), min(b.Done, b.Total)*100/b.Total, byteCount(b.Total))
}

// End erases the bar, so that the result can be printed in its place.
func (b *Bar) End() {
	if b.W != nil {
		fmt.Fprint(b.W, "\r\x1b[K")
	}
}

func byteCount(n int64) string {
	switch {
	case n >= 10<<20:
		return fmt.Sprintf("%d MiB", n>>20)
	case n >= 10<<10:
		return fmt.Sprintf("%d KiB", n>>10)
	}
	return fmt.Sprintf("%d bytes", n)
}
