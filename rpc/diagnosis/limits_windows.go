package diagnosis

// openFileLimits returns zeros, because Windows has no practical limit on open files.
func openFileLimits() (soft, hard uint64) { return 0, 0 }
