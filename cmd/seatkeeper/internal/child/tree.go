package child

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
)

// Process is one process of a Tree.
type Process struct {
	PID  int
	Name string // may be empty
	// Supervisor is true if the process follows a Tree of its own, and passes signals on to that tree.
	Supervisor bool

	parent, group   int
	state           string // as ps prints it
	zombie, stopped bool
}

// Status says how a command ended.
type Status struct {
	Code   int
	Signal syscall.Signal // the signal that terminated the command, or 0
	// Interrupted is true if Code says that Ctrl-C has terminated the command. Only Windows has such a code.
	Interrupted bool
}

// Tree is a command and all of its descendants. A Tree treats every child of this process as a member, so a process
// that starts a Tree must start nothing else that runs for long. Only one goroutine may call the methods of a Tree.
type Tree struct {
	// Exited is closed when the command has exited. Empty is closed after that, when all descendants have exited too.
	Exited, Empty chan struct{}
	// Status is valid once Exited is closed.
	Status Status

	command *os.Process
	system  treeSystem
	// These fields record the last call to Terminate.
	signal     syscall.Signal
	spareGroup bool
	signaled   map[int]bool
}

// StartTree starts a command and follows its descendants. The command stays in this process group, so terminal job
// control applies to it. Its stdin, stdout and stderr must be files, and the caller must not call cmd.Wait.
func StartTree(cmd *exec.Cmd) (*Tree, error) {
	t := &Tree{Exited: make(chan struct{}), Empty: make(chan struct{})}
	if err := t.start(cmd); err != nil {
		return nil, err
	}
	t.command = cmd.Process
	return t, nil
}

// Running returns the processes that are running, as far as the operating system can list them.
func (t *Tree) Running() []Process {
	return slices.DeleteFunc(t.list(), func(p Process) bool { return p.zombie || p.Supervisor })
}

// SignalCommand sends a signal to the command only.
func (t *Tree) SignalCommand(s syscall.Signal) {
	select {
	case <-t.Exited:
	default:
		_ = t.command.Signal(s) // fails only if the command has just exited
	}
}

// Terminate sends a signal to all processes. Parents get it before their children, so that a shell does not continue
// with its next command. If spareGroup is true, Terminate skips the members of this process group, for a signal that
// they have already received from the terminal.
func (t *Tree) Terminate(s syscall.Signal, spareGroup bool) {
	t.signal = s
	t.spareGroup = spareGroup
	t.signaled = map[int]bool{}
	t.TerminateOrphans()
}

// TerminateOrphans sends the signal of the last Terminate to orphans that have not received it, and to their
// descendants. A process misses the signal if it is forked while Terminate runs. TerminateOrphans spares the new
// children of a live process, because that process may have started them to clean up.
func (t *Tree) TerminateOrphans() {
	passesDown := map[int]bool{os.Getpid(): true}
	for _, p := range t.list() {
		switch {
		case t.signaled[p.PID] || !passesDown[p.parent]:
		case p.Supervisor && p.parent != os.Getpid(): // its parent forwards the signal to it
			signalProcess(p.PID, 0)
		default:
			t.signaled[p.PID], passesDown[p.PID] = true, !p.Supervisor
			if !t.spareGroup || p.group != ownGroup() {
				signalProcess(p.PID, t.signal)
			}
		}
	}
}

// Kill kills all processes except supervisors, which release their resources and exit when their own tree is empty.
// Call Kill repeatedly until the tree is empty, because processes may fork in the meantime.
func (t *Tree) Kill() {
	for _, p := range t.list() {
		if p.Supervisor {
			signalProcess(p.PID, 0)
		} else {
			signalProcess(p.PID, syscall.SIGKILL)
		}
	}
}

// list returns the processes of the tree, with parents before their children.
func (t *Tree) list() []Process { return t.orCommand(t.system.descendants()) }

// orCommand returns a listing, or only the command if the operating system cannot list processes.
func (t *Tree) orCommand(all []Process) []Process {
	select {
	case <-t.Exited:
	default:
		if len(all) == 0 {
			all = []Process{{PID: t.command.Pid, parent: os.Getpid(), group: ownGroup()}}
		}
	}
	return all
}
