package child

// Pause lists what Tree.Pause has suspended. Its exported fields let another process call Resume.
type Pause struct {
	// PID is the topmost process that was suspended, or 0 if nothing was running.
	PID int
	// IDs are processes on Unix, and threads on Windows.
	IDs []int

	// stopped holds the processes that are known to have acted on SIGSTOP.
	stopped map[int]bool
}
