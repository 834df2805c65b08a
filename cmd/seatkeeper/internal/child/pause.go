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
}

// Resume ends a pause of this tree.
func (*Tree) Resume(pause *Pause) { pause.Resume() }
