package agent

import "sync"

// limiter counts concurrent operations, in total and per user.
type limiter struct {
	mu     sync.Mutex
	all    int
	byUser map[int]int
}

// enter admits one more operation if neither the total limit nor the user's limit has been reached, and reports whether
// it did. A per-user limit of 0 means no limit.
func (g *limiter) enter(uid, max, perUser int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.all >= max || perUser > 0 && g.byUser[uid] >= perUser {
		return false
	}
	if g.byUser == nil {
		g.byUser = map[int]int{}
	}
	g.all++
	g.byUser[uid]++
	return true
}

func (g *limiter) leave(uid int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.all--
	g.byUser[uid]--
	if g.byUser[uid] == 0 {
		delete(g.byUser, uid)
	}
}

func (g *limiter) count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.all
}
