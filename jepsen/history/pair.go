package history

import "fmt"

// Pair is an invocation with its completion. Done is nil if the run ended before the completion was recorded, in which
// case the outcome is unknown.
type Pair struct {
	Invoke, Done *Op
}

// OK reports whether the operation got a definite response.
func (p Pair) OK() bool { return p.Done != nil && p.Done.Type == OK }

// Failed reports whether the operation certainly had no effect.
func (p Pair) Failed() bool { return p.Done != nil && p.Done.Type == Fail }

// Unknown reports whether the outcome is unknown. An operation with an unknown outcome may have taken effect already,
// or may take effect later.
func (p Pair) Unknown() bool { return p.Done == nil || p.Done.Type == Info }

// Pairs matches each client invocation with its completion, in invocation order. Pairs returns an error if times or
// indexes decrease. Pairs also fails if a process runs two operations at once, completes an operation that it did not
// invoke, or continues after an unknown outcome.
func Pairs(ops []Op) ([]Pair, error) {
	var pairs []Pair
	open := map[Process]int{} // index in pairs, plus one
	over := map[Process]bool{}
	for i := range ops {
		op := &ops[i]
		if i > 0 && (op.Index <= ops[i-1].Index || op.Time < ops[i-1].Time) {
			return nil, fmt.Errorf("history: operation %d is out of order after operation %d", op.Index, ops[i-1].Index)
		}
		if !op.IsClient() {
			if op.Type != Info {
				return nil, fmt.Errorf("history: operation %d: %s is not a client operation, so its type must be info", op.Index, op.F)
			}
			continue
		}
		at := open[op.Process]
		switch op.Type {
		case Invoke:
			if over[op.Process] {
				return nil, fmt.Errorf("history: operation %d: process %d continues after an unknown outcome", op.Index, op.Process)
			}
			if at != 0 {
				return nil, fmt.Errorf("history: operation %d: process %d already has an operation in progress", op.Index, op.Process)
			}
			pairs = append(pairs, Pair{Invoke: op})
			open[op.Process] = len(pairs)
		case OK, Fail, Info:
			if at == 0 || pairs[at-1].Invoke.F != op.F {
				return nil, fmt.Errorf("history: operation %d: process %d completes a %s it did not invoke", op.Index, op.Process, op.F)
			}
			pairs[at-1].Done = op
			delete(open, op.Process)
			over[op.Process] = op.Type == Info
		default:
			return nil, fmt.Errorf("history: operation %d has the unknown type %q", op.Index, op.Type)
		}
	}
	return pairs, nil
}
