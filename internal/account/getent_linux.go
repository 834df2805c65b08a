//go:build !cgo || osusergo

package account

// getentPath is the program that queries the name service, because os/user reads only the files in /etc in this build. The
// path is absolute, because a job can have an empty environment.
var getentPath = "/usr/bin/getent"
