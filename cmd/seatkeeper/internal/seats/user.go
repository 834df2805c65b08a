package seats

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

const (
	// blockedOutput is how long a blocked output, such as a full pipe, can delay the supervisor.
	blockedOutput = 200 * time.Millisecond
	// probeEvery is how long the result of looking for a desktop is reused, because that connects to the display.
	probeEvery = 10 * time.Second
)

// place says where the user of a command is. A batch job has neither a terminal nor a desktop.
type place struct{ terminal, desktop bool }

func (p place) attended() bool { return p.terminal || p.desktop }

// urgency says whether the user must act on a message.
type urgency bool

const (
	urgent  urgency = true
	routine urgency = false
)

// user finds the user of a running command, and delivers the supervisor's messages. Any goroutine may call its methods.
type user struct {
	stderr io.Writer
	// notifying is held while the program for notifications runs.
	notifying sync.Mutex

	mu       sync.Mutex
	desktop  bool
	probedAt time.Time
	// left is what the supervisor has left behind by detaching, and the command still has.
	left leftBehind
}

// place says where the user is now.
func (u *user) place() place {
	terminal := u.withTerminal(func(*os.File) {})

	u.mu.Lock()
	defer u.mu.Unlock()
	if time.Since(u.probedAt) >= probeEvery {
		u.desktop = hasDesktop(u.desktop)
		u.probedAt = time.Now()
	}
	return place{terminal: terminal, desktop: u.desktop}
}

// tell sends a message to the log, and to each place where the user is.
func (u *user) tell(level urgency, text string) {
	text = cli.OneLine(text)
	at := u.place()
	if at.desktop {
		go u.notify(level, text)
	}

	u.log(text)
	line := "\r\nseatkeeper: " + text + "\r\n" // the command may be in the middle of a line, and in raw mode
	switch {
	case cli.IsTerminal(u.stderr):
		withoutBlocking(func() { fmt.Fprint(u.stderr, line) })
	case at.terminal:
		withoutBlocking(func() { u.withTerminal(func(tty *os.File) { writeToTerminal(tty, line) }) })
	}
}

// log writes a line to the command's stderr, unless that is a terminal.
func (u *user) log(text string) {
	if cli.IsTerminal(u.stderr) {
		return
	}
	line := "seatkeeper: " + cli.OneLine(text) + "\n"
	withoutBlocking(func() {
		fmt.Fprint(u.stderr, line)
		u.leftBehind().log(line)
	})
}

// detach disconnects the supervisor from the caller of "run". Messages still reach the command's terminal and log.
func (u *user) detach() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.left = leaveBehind()
	child.Detach()
}

func (u *user) leftBehind() leftBehind {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.left
}

// awaitNotification waits until the program for notifications has exited.
func (u *user) awaitNotification() {
	u.notifying.Lock()
	defer u.notifying.Unlock()
}

// withoutBlocking calls write, but waits no longer than blockedOutput for it.
func withoutBlocking(write func()) {
	written := make(chan struct{})
	go func() {
		defer close(written)
		write()
	}()
	select {
	case <-written:
	case <-time.After(blockedOutput):
	}
}
