package agent

import (
	"context"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/account"
)

func TestCheckoutUsesTheLatestKnownName(t *testing.T) {
	const hangs, unknown, refused = "(hangs)", "(unknown)", ""
	type step struct{ directory, want string }
	for name, steps := range map[string][]step{
		"a renamed user":               {{"ann", "ann"}, {"anna", "anna"}},
		"an outage after a lookup":     {{"ann", "ann"}, {hangs, "ann"}, {hangs, "ann"}, {unknown, "ann"}},
		"an outage before any lookup":  {{hangs, refused}, {hangs, refused}, {"ann", "ann"}},
		"an ID that gets a name later": {{unknown, "uid-7"}, {hangs, "uid-7"}, {"ann", "ann"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := &Agent{ctx: t.Context(), set: Settings{}.withDefaults(), names: nameCache{lookups: map[int]*nameLookup{}}}
			for i, step := range steps {
				var lookups atomic.Int32
				a.names.find = func(ctx context.Context, _ int) (account.User, error) {
					lookups.Add(1)
					switch step.directory {
					case hangs:
						<-ctx.Done()
						return account.User{}, ctx.Err()
					case unknown:
						return account.User{}, account.ErrUnknown
					}
					return account.User{Name: step.directory}, nil
				}

				began := time.Now()
				for range 5 {
					c, err := a.named(httptest.NewRequest("POST", "/", nil), caller{uid: 7})
					if c.user != step.want || (err != nil) != (step.want == refused) {
						t.Errorf("%s, step %d: %q, %v, want %q", name, i, c.user, err, step.want)
					}
				}
				if waited := time.Since(began); waited > 3*time.Second || lookups.Load() != 1 {
					t.Errorf("%s, step %d: five checkouts took %v and %d lookups", name, i, waited, lookups.Load())
				}
				time.Sleep(time.Minute)
				synctest.Wait()
			}
		})
	}
}

func TestCheckoutThatWaitsForTheDirectoryLeavesRoomForRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &Agent{ctx: t.Context(), set: Settings{}.withDefaults(), names: nameCache{lookups: map[int]*nameLookup{}}}
		a.names.find = func(context.Context, int) (account.User, error) {
			time.Sleep(2 * time.Second)
			return account.User{Name: "ann"}, nil
		}
		var left atomic.Bool
		ctx := context.WithValue(t.Context(), leaveKey{}, func() { left.Store(true) })

		time.AfterFunc(time.Second, func() {
			if !left.Load() {
				t.Error("the checkout still counts toward the in-flight limits")
			}
		})
		if c, err := a.named(httptest.NewRequestWithContext(ctx, "POST", "/", nil), caller{uid: 7}); c.user != "ann" {
			t.Errorf("the user is %q: %v", c.user, err)
		}
	})
}
