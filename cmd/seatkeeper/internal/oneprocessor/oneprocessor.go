// Package oneprocessor limits the two processes of "seatkeeper run" to one processor. Their threads and memory would
// otherwise grow with the host's CPUs, as soon as the first garbage collection starts a worker for each.
//
// Go initializes a package as soon as its imports allow. With any further import, even strings, a collection comes first.
package oneprocessor

import (
	"os"
	"runtime"
)

const variable = "GOMAXPROCS"

func init() {
	if len(os.Args) > 1 && isRun(os.Args[1:]) {
		runtime.GOMAXPROCS(1)
	}
}

// isRun recognizes "run" without a parser. It can follow global flags, and no other command then has both that word and "--".
func isRun(args []string) bool {
	if first := args[0]; first == "" || first[0] != '-' {
		return first == "run"
	}
	named := false
	for _, arg := range args {
		if arg == "--" {
			return named
		}
		named = named || arg == "run"
	}
	return false
}

// Setting is the value that the user has given the variable, if any.
type Setting struct {
	Value string
	IsSet bool
}

// Environment returns the environment of a supervisor, and the setting that it must restore for its command. The variable
// also saves the memory that the runtime allocates for each processor before any package is initialized.
func Environment() (env []string, user Setting) {
	user.Value, user.IsSet = os.LookupEnv(variable)
	return append(os.Environ(), variable+"=1"), user
}

// Restore puts a setting back into the environment. It does not affect the running process.
func (s Setting) Restore() error {
	if s.IsSet {
		return os.Setenv(variable, s.Value)
	}
	return os.Unsetenv(variable)
}
