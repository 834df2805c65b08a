package cli

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Plan holds the flags of a command that changes a setting, and shows the cluster's preview of the change.
type Plan struct {
	DryRun   bool
	exitCode bool
	differs  bool
}

// AddFlags adds --dry-run and --exit-code to a command, whose RunE must be set.
func (p *Plan) AddFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&p.DryRun, "dry-run", false, "show what would differ and who would be affected, but change nothing")
	cmd.Flags().BoolVar(&p.exitCode, "exit-code", false, fmt.Sprintf("exit with %d if anything differs", ExitDiffers))
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		if err == nil && p.exitCode && p.differs {
			return &ExitError{Code: ExitDiffers}
		}
		return err
	}
}

// Note records a change for --exit-code. Print calls it.
func (p *Plan) Note(preview *pb.ChangePreview) {
	p.differs = p.differs || !preview.GetUnchanged()
}

// Print is like App.Print, and adds the preview to the result. In a dry run, the preview is the whole output if draw is nil.
// Otherwise it goes to stderr, so that scripts can still read the table.
func (p *Plan) Print(a *App, result any, preview *pb.ChangePreview, draw func(*Table)) error {
	p.Note(preview)
	if !a.Tabular() {
		return a.printWithPreview(result, preview)
	}
	if !p.DryRun {
		return a.Print(result, draw)
	}

	lines := append(PreviewLines(preview), "nothing was changed, because this is a dry run")
	if draw == nil {
		return a.Print(result, func(t *Table) { t.Text("%s", strings.Join(lines, "\n")) })
	}
	err := a.Print(result, draw)
	fmt.Fprintln(a.Stderr, strings.Join(lines, "\n"))
	return err
}

// Outcome returns the function for Print that says in one line what a change has done to its subject.
func (p *Plan) Outcome(preview *pb.ChangePreview, subject, done string) func(*Table) {
	if p.DryRun {
		return nil
	}
	if preview.GetUnchanged() {
		done = "unchanged"
	}
	return func(t *Table) { t.Text("%s %s", subject, done) }
}

func (a *App) printWithPreview(result any, preview *pb.ChangePreview) error {
	if _, included := result.(interface{ GetPreview() *pb.ChangePreview }); included {
		return a.Print(result, nil)
	}
	var fields map[string]json.RawMessage
	data, err := MarshalJSON(result)
	if err == nil {
		err = json.Unmarshal(data, &fields)
	}
	if err == nil {
		fields["preview"], err = MarshalJSON(preview)
	}
	if err != nil {
		return err
	}
	return a.Print(fields, nil)
}

// PreviewLines says what differs and who is affected.
func PreviewLines(preview *pb.ChangePreview) (lines []string) {
	if preview.GetUnchanged() {
		return []string{"unchanged"}
	}
	for _, text := range preview.GetDifferences() {
		lines = append(lines, Printable(text))
	}
	return append(lines, impactLines(preview, math.MaxInt)...)
}

func impactLines(preview *pb.ChangePreview, names int) (lines []string) {
	for _, impact := range preview.GetImpacts() {
		lines = append(lines, Printable(impact.Text))
		named := impact.Named[:min(len(impact.Named), names)]
		for _, x := range named {
			who := x.User
			if x.Host != "" {
				who += " on " + x.Host
			}
			if x.Booking != "" {
				who = "booking " + x.Booking
			}
			lines = append(lines, Printable(fmt.Sprintf("    %s: %s of %s", who, Plural(x.Seats, "seat"), x.Feature)))
		}
		if rest := int(impact.Count) - len(named); rest > 0 && len(named) > 0 {
			lines = append(lines, fmt.Sprintf("    and %d more", rest))
		}
	}
	return lines
}

// namesInQuestion keeps a question on one screen.
const namesInQuestion = 5

// ConfirmImpacts asks for confirmation if a change affects anyone, or if its preview has failed without a refusal.
func (a *App) ConfirmImpacts(preview *pb.ChangePreview, previewErr error) error {
	lines := impactLines(preview, namesInQuestion)
	switch reason := client.ReasonOf(previewErr); {
	case reason == lease.Invalid || reason == lease.Forbidden: // the change itself reports the refusal
		return nil
	case previewErr != nil:
		lines = []string{"The effect cannot be previewed: " + APIError(previewErr).Error()}
	case len(lines) == 0:
		return nil
	}
	fmt.Fprintln(a.Stderr, strings.Join(lines, "\n"))
	return a.Confirm()
}
