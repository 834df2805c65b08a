package checker

import "fmt"

// Result is the outcome of a checker.
type Result string

// The results, from best to worst.
const (
	Valid   Result = "valid"
	Unknown Result = "unknown"
	Invalid Result = "invalid"
)

// maxEvidence limits the number of violations that a verdict lists, because the first few are enough for debugging.
const maxEvidence = 20

// Verdict is the result of one checker, with its evidence.
type Verdict struct {
	Name    string `json:"name"`  // C0 … C14
	Title   string `json:"title"` // a short description of the guarantee
	Result  Result `json:"result"`
	Summary string `json:"summary"`
	// Evidence lists the first violations, or the reasons why the check is inconclusive. Cases is the total number of
	// findings, including those that Evidence omits.
	Evidence []string `json:"evidence,omitempty"`
	Cases    int      `json:"cases,omitempty"`
	// Files names the visualizations that the checker wrote to the run's directory.
	Files []string `json:"files,omitempty"`
}

// verdictBuilder accumulates the findings of a checker.
type verdictBuilder struct {
	v       Verdict
	checked int
}

func newVerdictBuilder(name, title string) *verdictBuilder {
	return &verdictBuilder{v: Verdict{Name: name, Title: title}}
}

// violation records a finding that makes the run invalid.
func (vb *verdictBuilder) violation(format string, args ...any) {
	if vb.v.Result != Invalid {
		vb.v.Result, vb.v.Evidence, vb.v.Cases = Invalid, nil, 0
	}
	vb.note(format, args...)
}

// inconclusive records why the check cannot reach a conclusion. The call has no effect if a violation has already been
// recorded.
func (vb *verdictBuilder) inconclusive(format string, args ...any) {
	if vb.v.Result == Invalid {
		return
	}
	vb.v.Result = Unknown
	vb.note(format, args...)
}

func (vb *verdictBuilder) note(format string, args ...any) {
	if vb.v.Cases++; len(vb.v.Evidence) < maxEvidence {
		vb.v.Evidence = append(vb.v.Evidence, fmt.Sprintf(format, args...))
	}
}

// done returns the verdict with the given summary. If nothing was checked, the verdict is Unknown.
func (vb *verdictBuilder) done(format string, args ...any) Verdict {
	if vb.checked == 0 && vb.v.Result == "" {
		vb.inconclusive("the run has no operations that this check applies to")
	}
	if vb.v.Result == "" {
		vb.v.Result = Valid
	}
	vb.v.Summary = fmt.Sprintf(format, args...)
	return vb.v
}

// seconds formats a duration that is given in nanoseconds.
func seconds(ns int64) string { return fmt.Sprintf("%.3f s", float64(ns)/1e9) }
