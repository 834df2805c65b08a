package node

import (
	"errors"
	"fmt"
	"time"
)

// Clock describes how to skew a process's clocks. The zero Clock leaves the clocks unchanged.
type Clock struct {
	// Jump is added to the wall clock.
	Jump time.Duration
	// Rate is the drift of the monotonic and wall clocks. For example, a rate of 0.1 makes both clocks run 10% fast. A
	// negative rate makes both clocks run slow.
	Rate float64
}

// ErrNoClock is returned on platforms where a process's clocks cannot be skewed.
var ErrNoClock = errors.New("clock faults are supported only on amd64")

// clock is the skew that is currently applied to the running process.
type clock struct {
	table uint64 // address of the table that the patched clock routine reads
	// mono and wall are the current skews of the monotonic and the wall clock.
	mono, wall row
}

// row is the skew of one clock. The skewed reading at the true time t is t + offset + ((t-base)·num >> 32).
type row struct{ base, offset, num int64 }

func (r row) at(t int64) int64 {
	return t + r.offset + int64(float64(t-r.base)*float64(r.num)/(1<<32))
}

// next returns a clock skew that changes to a new rate at the given time, without making the clock jump.
func (r row) next(t int64, rate float64) row {
	return row{base: t, offset: r.at(t) - t, num: int64(rate * (1 << 32))}
}

// Bend skews the clocks of the running process. The monotonic clock never jumps, so it keeps its accumulated
// drift when the rate is reset. The wall clock returns to the true time when Jump and Rate are 0.
func (n *Node) Bend(c Clock) error {
	n.life.Lock()
	defer n.life.Unlock()
	pid := n.PID()
	if pid == 0 {
		return fmt.Errorf("%s is not running", n.Name)
	}
	stopped, err := n.stopOutsideVDSO(pid)
	if err != nil {
		return err
	}
	defer stopped()
	if n.clock == nil {
		n.clock, err = patchClock(pid)
		if err != nil {
			return err
		}
	}
	mono, wall := n.clockReadings()
	n.clock.mono = n.clock.mono.next(mono, c.Rate)
	n.clock.wall = row{base: wall, offset: int64(c.Jump), num: int64(c.Rate * (1 << 32))}
	return n.clock.write(pid)
}

// JumpClock sets the wall clock of a process outside the harness to the true time plus jump.
func JumpClock(pid int, jump time.Duration) error {
	id, err := ProcessOf(pid)
	if err != nil {
		return err
	}
	n := &Node{Name: fmt.Sprint("process ", pid), proc: &process{id: id}}
	return n.Bend(Clock{Jump: jump})
}
