package main

/*
#include <stdlib.h>
#include "call.h"

static inline void finish(call *c) { c->finish(c); }

// A listener is kept in C memory, because its context can be any value and Go must not treat it as a pointer.
static inline listener *copy_listener(const listener *l) {
	listener *copy = malloc(sizeof *l);
	if (copy) *copy = *l;
	return copy;
}

static inline void notify(listener *l, seatkeeper_seat seat, seatkeeper_state state) {
	l->run(l->callback, seat, state, l->context);
}
*/
import "C"

import (
	"errors"
	"math"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// The state type corresponds to the C type seatkeeper_state.
type state int32

const (
	lost     state = C.SEATKEEPER_LOST
	active   state = C.SEATKEEPER_ACTIVE
	expiring state = C.SEATKEEPER_EXPIRING
	pending  state = C.SEATKEEPER_PENDING
)

// maxOptions limits how many options a program can pass to seatkeeper_open. The limit is high because a program may
// repeat the vendor_key option many times.
const maxOptions = 256

// maxMillis is ten years in milliseconds. Longer durations are clamped to ten years, so that adding durations cannot
// overflow.
const maxMillis = 10 * 365 * 24 * 60 * 60 * 1000

func duration(millis int64) time.Duration {
	return time.Duration(max(-1, min(millis, maxMillis))) * time.Millisecond
}

// The first timer makes the runtime open the descriptors of its network poller. It must do so now, right after the C
// part has checked that descriptors are free, because a failure would abort the process.
func init() { time.Sleep(time.Nanosecond) }

//export seatkeeper_core_begin
func seatkeeper_core_begin(c *C.call) {
	if c.op == C.OP_REMAINING || c.op == C.OP_ACTIVITY || c.op == C.OP_WAIT && c.millis == 0 {
		answer(c) // these frequent calls only read the clock, so they need no goroutine
	} else {
		go answer(c)
	}
}

func answer(c *C.call) {
	if err := execute(c); err != nil {
		reason, message := describe(err)
		writeString(c.error.reason[:], reason)
		writeString(c.error.message[:], shorten(message, len(c.error.message)-1))
	}
	C.finish(c)
}

func execute(c *C.call) error {
	switch c.op {
	case C.OP_OPEN:
		return open(c)
	case C.OP_CLOSE:
		if s := sessions.find(handle(c.handle)); s != nil {
			return s.close(!bool(c.from_callback))
		}
		return nil
	case C.OP_CLOSE_ALL:
		closeAll()
		return nil
	case C.OP_ACTIVITY:
		if s := sessions.find(handle(c.handle)); s != nil {
			s.reportActivity()
		}
		return nil
	case C.OP_MACHINE_CODE:
		code, err := client.MachineCode(C.GoString(c.text))
		if err != nil {
			return err
		}
		return writeResult(c, code)
	case C.OP_REQUEST:
		s := sessions.find(handle(c.handle))
		if s == nil {
			return errSessionClosed
		}
		id, err := s.request(C.GoString(c.text), int(c.number), duration(int64(c.millis)))
		c.result = C.uint64_t(id)
		return err
	}
	if s := seats.find(handle(c.handle)); s != nil {
		return executeForSeat(c, s)
	}
	if c.op == C.OP_CHECKIN {
		return nil
	}
	return errSeatClosed
}

// opening allows only one session to be opened at a time, so that each reads its own caller's environment.
var opening sync.Mutex

func open(c *C.call) error {
	opening.Lock()
	defer opening.Unlock()
	deadlines.attach(c.deadlines)
	if c.environment != nil {
		adoptEnvironment(readStrings(c.environment, math.MaxInt))
	}
	set, err := parseOptions(readStrings(c.options, maxOptions))
	if err != nil {
		return err
	}
	id, err := openSession(set)
	c.result, c.keep_signals = C.uint64_t(id), C.bool(set.keepSignals)
	return err
}

func executeForSeat(c *C.call, s *seat) error {
	switch c.op {
	case C.OP_CHECKIN:
		return s.checkIn(!bool(c.from_callback))
	case C.OP_REMAINING:
		c.result = C.uint64_t(s.remaining().Milliseconds())
	case C.OP_WAIT:
		now, why := s.wait(state(c.number), duration(int64(c.millis)))
		c.result = C.uint64_t(now)
		return why
	case C.OP_WAIT_VALID:
		return s.waitValid(duration(int64(c.millis)))
	case C.OP_ON_CHANGE:
		if c.listener.callback == nil {
			return invalid("the callback is NULL")
		}
		l := C.copy_listener(c.listener)
		if l == nil {
			return errors.New("out of memory")
		}
		go func() {
			defer C.free(unsafe.Pointer(l))
			s.watch(func(now state) { C.notify(l, C.seatkeeper_seat(s.id), C.seatkeeper_state(now)) })
		}()
	case C.OP_RENEW:
		return s.renew()
	case C.OP_BORROW:
		return s.borrow(duration(int64(c.millis)))
	case C.OP_RETURN:
		return s.returnBorrowed()
	case C.OP_DETAIL:
		text, err := s.detail(C.GoString(c.text))
		if err != nil {
			return err
		}
		return writeResult(c, text)
	}
	return nil
}

// writeResult copies a text into the caller's buffer, unless the buffer is too small.
func writeResult(c *C.call, text string) error {
	if c.buffer == nil || c.size <= C.size_t(len(text)) {
		return invalid("the buffer is too small: the result needs %d bytes", len(text)+1)
	}
	writeString(unsafe.Slice(c.buffer, len(text)+1), text)
	return nil
}

// readStrings reads a NULL-terminated array of strings. readStrings reads at most limit+1 strings, so that the
// caller can reject an array that is too long or not terminated.
func readStrings(next **C.char, limit int) (list []string) {
	for next != nil && *next != nil && len(list) <= limit {
		list = append(list, C.GoString(*next))
		next = (**C.char)(unsafe.Add(unsafe.Pointer(next), unsafe.Sizeof(*next)))
	}
	return list
}

// writeString copies a string into a C buffer and adds a NUL. A string that is too long is cut at a character
// boundary.
func writeString(buffer []C.char, text string) {
	text = strings.ToValidUTF8(text[:min(len(text), len(buffer)-1)], "")
	for i := range len(text) {
		buffer[i] = C.char(text[i])
	}
	buffer[len(text)] = 0
}
