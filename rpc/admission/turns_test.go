package admission

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
)

func TestTenantsTakeTurnsAtExpensiveJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Turns{AtOnce: 2}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		started := make(chan string, 100)
		running := map[string]int{}
		want := func(want map[string]int) {
			t.Helper()
			synctest.Wait()
			for len(started) > 0 {
				running[<-started]++
			}
			maps.DeleteFunc(running, func(_ string, n int) bool { return n == 0 })
			if !maps.Equal(running, want) {
				t.Fatalf("running %v, want %v", running, want)
			}
		}
		request := func(ctx context.Context, tenant string, reports int) {
			for range reports {
				go func() {
					if s.Take(ctx, tenant) {
						started <- tenant
					}
				}()
			}
			synctest.Wait()
		}
		finish := func(tenant string) {
			running[tenant]--
			s.Release(tenant)
		}
		request(ctx, "a", 20)
		want(map[string]int{"a": 2})
		request(ctx, "b", 20)
		want(map[string]int{"a": 2, "b": 1})
		finish("a")
		want(map[string]int{"a": 1, "b": 1})
		impatient, giveUp := context.WithCancel(ctx)
		request(impatient, "gone", 1)
		request(ctx, "c", 1)
		giveUp()
		want(map[string]int{"a": 1, "b": 1})
		finish("b")
		want(map[string]int{"a": 1, "c": 1})
		finish("a")
		want(map[string]int{"b": 1, "c": 1})
	})
}
