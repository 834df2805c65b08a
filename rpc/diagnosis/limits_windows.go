package diagnosis

// OpenFileLimits returns zeros, because Windows has no practical limit on open files.
func OpenFileLimits() (soft, hard uint64) { return 0, 0 }
