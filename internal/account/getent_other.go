//go:build !linux || (cgo && !osusergo)

package account

// getentPath is empty, because os/user queries the name service itself in this build. The C library therefore starts no
// child process in its host.
var getentPath = ""
