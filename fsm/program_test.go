package fsm_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// A program is a list of operations, each with numbers that say what it does. What it names (a lease, a place)
// is looked up when it is run, so a program stays one when operations are left out: that is how it is made small.
type operation struct {
	kind string
	p    []uint16
}

// dice reads the numbers of an operation; where there are no more it gives 0, the simplest choice.
type dice struct {
	p    []uint16
	i    int
	wild []uint16
}

// take gives numbers that free reads later.
func (d *dice) take(n int) []uint16 {
	n = min(n, len(d.p)-d.i)
	d.i += n
	return d.p[d.i-n : d.i]
}

// free is n with a number of those that are seldom 0.
func (d *dice) free(k int) int {
	if len(d.wild) == 0 {
		return 0
	}
	x := d.wild[0]
	d.wild = d.wild[1:]
	return int(x) % k
}

func (d *dice) n(k int) int {
	if d.i >= len(d.p) {
		return 0
	}
	d.i++
	return int(d.p[d.i-1]) % k
}

func pick[T any](d *dice, list ...T) T { return list[d.n(len(list))] }

// kindOfStep is one kind of operation, how often it comes, and how many numbers it reads.
type kindOfStep struct {
	name        string
	weight, len int
}

var operations = []kindOfStep{
	{"checkout", 20, 16}, {"renew", 5, 4}, {"many", 4, 6}, {"checkin", 14, 6}, {"leave", 3, 3}, {"borrow", 8, 8}, {"reborrow", 2, 2}, {"return", 2, 1}, {"revoke", 2, 2},
	{"kill", 2, 2}, {"book", 6, 10}, {"cancel", 2, 1}, {"install", 6, 90}, {"remove", 5, 3}, {"policy", 7, 60}, {"fence", 1, 1}, {"tick", 3, 2}, {"due", 8, 2}, {"wait", 10, 1}, {"clock", 3, 1},
	{"lead", 1, 0}, {"backup", 2, 0}, {"restore", 2, 6}, {"recover", 1, 0}, {"twin", 10, 1}, {"again", 4, 1}, {"rotate", 1, 1}, {"token", 1, 4}, {"trust", 2, 2}, {"expire", 1, 3}, {"newrun", 1, 2}, {"spoiled", 2, 4}, {"queue", 12, 16}, {"partial", 2, 16}, {"tentative", 1, 16}, {"job", 4, 16}, {"flood", 1, 4},
}

// newProgram makes a program in which some kinds of operations are missing and others abound (swarm testing).
func newProgram(rnd *rand.Rand, n int) (prog []operation) {
	weights, sum := make([]int, len(operations)), 0
	for i, k := range operations {
		weights[i] = k.weight * []int{0, 0, 2, 2, 2, 6}[rnd.IntN(6)]
		if k.name == "checkout" || k.name == "install" || k.name == "twin" {
			weights[i] = max(weights[i], k.weight)
		}
		sum += weights[i]
	}
	if rnd.IntN(2) == 0 { // a few kinds only
		keep := map[int]bool{}
		for range 2 + rnd.IntN(4) {
			keep[rnd.IntN(len(operations))] = true
		}
		sum = 0
		for i, k := range operations {
			switch {
			case k.name == "checkout" || k.name == "queue":
				weights[i] = 10
			case k.name == "twin" || k.name == "checkin":
				weights[i] = 5
			case keep[i]:
				weights[i] = 8
			default:
				weights[i] = 0
			}
			sum += weights[i]
		}
	}
	calm := rnd.IntN(10) // of ten numbers are 0
	for len(prog) < n {
		at, kind := rnd.IntN(sum), 0
		for ; at >= weights[kind]; kind++ {
			at -= weights[kind]
		}
		if len(prog) < 3 {
			kind = slices.IndexFunc(operations, func(o kindOfStep) bool { return o.name == "install" })
		}
		k := operations[kind]
		op := operation{kind: k.name}
		for i := range k.len {
			x := uint16(rnd.IntN(840)) // divided by all small numbers
			if i > 0 && (k.name != "install" || i > 16) && rnd.IntN(10) < calm {
				x = 0
			}
			op.p = append(op.p, x)
		}
		prog = append(prog, op)
	}
	at := 0 // where a cluster of before is upgraded
	if rnd.IntN(4) == 0 {
		at = rnd.IntN(n)
	}
	return slices.Insert(prog, at, operation{kind: "raise"})
}

// shrink leaves out operations and lowers numbers for as long as the same kind of difference is left.
func shrink(prog []operation, class string) []operation {
	fails := func(p []operation) bool { c, _ := try(p, nil, nil); return c == class }
	for again := true; again; {
		again = false
		for size := max(1, len(prog)/2); size >= 1; size /= 2 {
			for at := 0; at+size <= len(prog); {
				less := slices.Concat(prog[:at], prog[at+size:])
				if fails(less) {
					prog, again = less, true
				} else {
					at += size
				}
			}
		}
		for i := range prog {
			for len(prog[i].p) > 0 { // the end of the numbers
				less := slices.Clone(prog)
				less[i] = operation{prog[i].kind, prog[i].p[:len(prog[i].p)/2]}
				if !fails(less) {
					less[i].p = prog[i].p[:len(prog[i].p)-1]
					if !fails(less) {
						break
					}
				}
				prog, again = less, true
			}
			for k := range prog[i].p {
				for _, v := range []uint16{0, 1, 2, 3, 4, 5, 6, 7} {
					if v >= prog[i].p[k] {
						break
					}
					less := slices.Clone(prog)
					less[i] = operation{prog[i].kind, slices.Clone(prog[i].p)}
					less[i].p[k] = v
					if fails(less) {
						prog, again = less, true
						break
					}
				}
			}
		}
	}
	return prog
}

// Licences, policies and requests of random programs have few names, which collide on purpose:
// that of a suite is also that of a component and of a feature that is sold alone. Replicas that
// read the log, that are restored at random places and that are asked all the time must agree in
// all they answer, tell, show, derive and write.
//
// SEATKEEPER_PROGRAMS_FOR=1h tries them for longer, SEATKEEPER_PROGRAM=seed begins with that one.
func TestReplicasAgreeWhateverTheirHistory(t *testing.T) {
	lasts, first := 30*time.Second, uint64(time.Now().UnixNano())
	if testing.Short() { // make test-e2e tries them for longer
		lasts = 2 * time.Second
	}
	if s := os.Getenv("SEATKEEPER_PROGRAMS_FOR"); s != "" {
		var err error
		if lasts, err = time.ParseDuration(s); err != nil {
			t.Fatal("SEATKEEPER_PROGRAMS_FOR: ", err)
		}
	}
	if s := os.Getenv("SEATKEEPER_PROGRAM"); s != "" {
		var err error
		if first, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatal("SEATKEEPER_PROGRAM: ", err)
		}
	}
	found, done, tried := map[string]bool{}, map[string]int{}, 0
	for end := time.Now().Add(lasts); tried == 0 || time.Now().Before(end); tried++ {
		seed := first + uint64(tried)
		rnd := rand.New(rand.NewPCG(seed, 7))
		prog := newProgram(rnd, 10+rnd.IntN(60))
		class, detail := try(prog, nil, done)
		if class == "" {
			continue
		}
		if kind := class + withoutNumbers(detail); found[kind] || len(found) > 5 {
			continue
		} else {
			found[kind] = true
		}
		small := shrink(prog, class)
		var text []string
		class, detail = try(small, func(format string, args ...any) { text = append(text, fmt.Sprintf(format, args...)) }, nil)
		t.Errorf("SEATKEEPER_PROGRAM=%d: %s, %d of %d steps\n%s\n%s", seed, class, len(small), len(prog), strings.Join(text, "\n"), detail)
	}
	t.Logf("%d programs from SEATKEEPER_PROGRAM=%d on; carried out: %v", tried, first, done)
	if tried < 10_000 { // some kinds come once in hundreds of programs
		return
	}
	for _, c := range fsm.EveryCommand() {
		if kind := fmt.Sprintf("%T", c); done[kind] == 0 && kind != "fsm.Note" {
			t.Errorf("no %s was ever carried out", kind)
		}
	}
}

func withoutNumbers(s string) string {
	s, _, _ = strings.Cut(s, "\n")
	return strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, " "+s)
}

func ownStack(buf []byte) string {
	lines := strings.Split(string(buf[:runtime.Stack(buf, false)]), "\n")
	var out []string
	for _, l := range lines {
		if strings.Contains(l, "/seatkeeper/") || strings.Contains(l, "/src/lease/") || strings.Contains(l, "/src/fsm/") {
			out = append(out, l)
		}
	}
	return strings.Join(out[:min(len(out), 14)], "\n")
}
