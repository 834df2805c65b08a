package child

// Pause lists what Tree.Pause has suspended. Its exported fields let another process call Resume.
type Pause struct {
	// IDs are processes on Unix, and threads on Windows.
	IDs []int
	// Running lists the processes that could not be suspended.
	Running []Process
	// PID is the topmost process that was suspended. Only Windows sets it.
	PID int
	// HasJobs is true if the tree has process groups of its own in this session, as it does under a shell with job control.
	// Continuing only this process group would then wake a parent before its child.
	HasJobs bool

	// stopped says for each process in IDs whether it is known to have acted on SIGSTOP.
	stopped map[int]bool
	// parents has the parents of the processes in IDs. Some programs, such as script, stop themselves when they learn that their
	// child has stopped. They learn that only after the pause.
	parents map[int]bool
	// adopted has the processes that belong to this pause even if they have stopped themselves.
	adopted map[int]bool
}

// Wake continues the processes of a pause for a moment. The caller must then pause them again with the result.
func (*Tree) Wake(pause *Pause) (next *Pause) {
	pause.Resume()
	next = &Pause{adopted: map[int]bool{}}
	for _, id := range pause.IDs {
		next.adopted[id] = pause.parents[id]
	}
	return next
}
