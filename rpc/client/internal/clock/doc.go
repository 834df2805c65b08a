// Package clock provides the clock that the client uses for lease deadlines. The clock keeps running while
// the machine is suspended or paused, and never moves backward.
package clock
