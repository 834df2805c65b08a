package agent

// hasFileModes reports whether this system has Unix file permissions.
const hasFileModes = false

func ownerOnly() (restore func()) { return func() {} }
