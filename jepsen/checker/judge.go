package checker

import (
	"fmt"
	"slices"
	"strings"
)

// Checker validates one guarantee.
type Checker func(*Run) Verdict

// Options configures Judge.
type Options struct {
	// Dir is the directory for Porcupine's visualizations of failures. If Dir is empty, no visualizations are written.
	Dir string
	// Only names the checkers to run. If Only is empty, all checkers run.
	Only []string
}

// Report holds the verdicts of a run. A report is stored in results.json.
type Report struct {
	Result   Result    `json:"result"`
	Verdicts []Verdict `json:"verdicts"`
}

// Exit codes of a run.
const (
	ExitValid         = 0
	ExitInvalid       = 1
	ExitNotConclusive = 2
)

// Exit returns the exit code for the report's result.
func (r *Report) Exit() int {
	switch r.Result {
	case Valid:
		return ExitValid
	case Invalid:
		return ExitInvalid
	}
	return ExitNotConclusive
}

// Of returns the verdict of the named checker, or nil.
func (r *Report) Of(name string) *Verdict {
	for i := range r.Verdicts {
		if r.Verdicts[i].Name == name {
			return &r.Verdicts[i]
		}
	}
	return nil
}

// plainOnly lists the checkers that understand only checkouts and check-ins. Those checkers do not support
// reservations, bookings, borrowing or the wait queue.
var plainOnly = []string{"C2", "C5", "C10"}

// Judge runs the checkers. The activity check (C0) runs last, because its verdict lists the other checkers that were
// inconclusive. The report still shows C0 first, unless a node was lost (C14).
func Judge(r *Run, o Options) Report {
	var rep Report
	asked := func(name string) bool { return len(o.Only) == 0 || slices.Contains(o.Only, name) }
	for i, c := range []Checker{
		CheckWitness, func(r *Run) Verdict { return CheckLinear(r, o.Dir) }, CheckBelief, CheckFencing, CheckLeaks, CheckOnce,
		CheckReplicas, CheckDurable, CheckAvailable, CheckExpiry, CheckTime, CheckReads,
	} {
		if name := fmt.Sprint("C", i+1); asked(name) && !(r.Ruled && slices.Contains(plainOnly, name)) {
			rep.Verdicts = append(rep.Verdicts, c(r))
		}
	}
	if r.Steady.Holders > 0 && asked("C13") {
		rep.Verdicts = append(rep.Verdicts, CheckSteady(r))
	}
	for i, c := range []Checker{CheckPromised, CheckQueue, CheckBorrowed, CheckBooked, CheckPolicy} {
		if r.Ruled && asked(fmt.Sprint("R", i+1)) {
			rep.Verdicts = append(rep.Verdicts, c(r))
		}
	}
	if r.Editions != "" && asked("R6") {
		rep.Verdicts = append(rep.Verdicts, CheckEditions(r))
	}
	if r.Ruled && asked("R7") {
		rep.Verdicts = append(rep.Verdicts, CheckReplaced(r))
	}
	if asked("C0") {
		rep.enough(r)
	}
	if r.LostNodes != "" && asked("C14") { // listed first, because it is the likely cause of other failures
		vb := newVerdictBuilder("C14", "every node comes back after a fault")
		vb.violation("%s", r.LostNodes)
		rep.Verdicts = slices.Insert(rep.Verdicts, 0, vb.done("no further faults were injected"))
	}
	rep.Result = Valid
	for _, x := range rep.Verdicts {
		if x.Result == Invalid || x.Result == Unknown && rep.Result == Valid {
			rep.Result = x.Result
		}
	}
	return rep
}

// enough runs the activity check (C0) and inserts its verdict at the start of the report.
func (rep *Report) enough(r *Run) {
	v := CheckEnough(r)
	var unsure []string
	for _, x := range rep.Verdicts {
		if x.Result == Unknown {
			unsure = append(unsure, x.Name)
		}
	}
	if len(unsure) > 0 && v.Result != Invalid {
		v.Result = Unknown
		v.Evidence = append(v.Evidence, fmt.Sprintf("inconclusive checks: %s", strings.Join(unsure, ", ")))
		v.Cases++
	}
	rep.Verdicts = append([]Verdict{v}, rep.Verdicts...)
}
