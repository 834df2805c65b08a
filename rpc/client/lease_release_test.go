package client

import (
	"slices"
	"testing"
)

// The cluster may give the seat to another client as soon as it receives the check-in, so the client must mark its lease
// invalid first.
func TestALeaseIsInvalidBeforeItsCheckInArrives(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		var valid []bool
		f.set(func() {
			f.before = func(string, any) error {
				valid = append(valid, l.Valid())
				return nil
			}
		})
		err := l.Close()
		f.set(func() { f.before = nil })
		if err != nil || !slices.Equal(valid, []bool{false}) {
			t.Errorf("close: %v; valid when its requests arrived: %v", err, valid)
		}
	})
}
