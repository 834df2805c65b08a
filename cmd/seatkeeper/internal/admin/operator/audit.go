package operator

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/fsm"
)

// auditVerdict is the result of "audit verify" for one file.
type auditVerdict struct {
	File    string `json:"file"`
	Lines   int    `json:"lines"`
	Entries int    `json:"entries"`
	First   uint64 `json:"first_index,string"`
	Last    uint64 `json:"last_index,string"`
	Hash    string `json:"state_hash"`
	Chain   string `json:"chain"`
	Dropped int    `json:"dropped"`
}

func AuditCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Verify the audit logs that servers write with --audit-log",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(&cobra.Command{
		Use:   "verify FILE…",
		Short: "Check that nothing in audit logs was changed, dropped or inserted",
		Long: `Verifies the hash chain of each file. If you pass the files of several nodes, it
also checks that they recorded each entry identically.

The hash chain alone cannot show that entries were cut off the end of a file. To
detect that, compare the CHAIN column with a value that you recorded earlier.`,
		Example:     `  seatkeeper audit verify node-1.jsonl node-2.jsonl node-3.jsonl`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, names []string) error {
			verdicts, err := verifyAudits(a, names)
			if err != nil {
				return err
			}
			return a.Print(verdicts, func(t *cli.Table) {
				t.Row("FILE", "LINES", "ENTRIES", "FIRST", "LAST", "DROPPED", "STATE HASH", "CHAIN")
				for _, v := range verdicts {
					t.Row(v.File, v.Lines, v.Entries, v.First, v.Last, v.Dropped, short(v.Hash), v.Chain)
				}
				if slices.ContainsFunc(verdicts, func(v auditVerdict) bool { return v.Dropped > 0 }) {
					t.Text("ok: no line was changed, removed or inserted, but the lines in the column DROPPED were never written")
				} else {
					t.Text("ok: nothing was changed, dropped or inserted")
				}
			})
		},
	})
	return cmd
}

func short(hash string) string { return hash[:min(12, len(hash))] }

// verifyAudits verifies each audit log and compares the logs with each other. verifyAudits keeps only a hash of each
// entry in memory.
func verifyAudits(a *cli.App, names []string) ([]auditVerdict, error) {
	type seenEntry struct {
		sum, outline [sha256.Size]byte
		omits        bool // see fsm.AuditOutline
		file         string
	}
	entries := map[uint64]seenEntry{}
	var out []auditVerdict
	for _, name := range names {
		f, err := a.Open(name)
		if err != nil {
			return nil, err
		}
		r, err := records.VerifyAudit(f, func(index uint64, object []byte) error {
			outline, omits := fsm.AuditOutline(object)
			e := seenEntry{sha256.Sum256(object), sha256.Sum256(outline), omits, name}
			before, known := entries[index]
			same := before.sum == e.sum || before.omits != e.omits && before.outline == e.outline
			if known && !same {
				return fmt.Errorf("entry %d differs from the same entry in %s", index, before.file)
			}
			if !known || !omits { // keep the content, to compare it with further files
				entries[index] = e
			}
			return nil
		})
		f.Close()
		if err != nil {
			return nil, cli.Exitf(cli.ExitError1, "%s: %w", name, err)
		}
		if r.Lines == 0 {
			return nil, cli.Exitf(cli.ExitError1, "%s: the file contains no complete line", name)
		}
		out = append(out, auditVerdict{File: name, Lines: r.Lines, Entries: r.Entries, First: r.First, Last: r.Last, Hash: r.Hash, Chain: r.Chain, Dropped: r.Dropped})
	}
	return out, nil
}
