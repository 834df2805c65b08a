package main

import (
	"os"
	"strings"
)

// adoptEnvironment brings Go's copy of the environment, which the runtime made when it started, up to date with the
// program's. On Linux, the changes do not reach the C library (see ../src/linux_runtime.c).
func adoptEnvironment(variables []string) {
	current := map[string]string{}
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		if _, repeated := current[name]; !repeated {
			current[name] = value
		}
	}
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if _, kept := current[name]; !kept && name != "GODEBUG" {
			_ = os.Unsetenv(name) // cannot fail
		}
	}
	for name, value := range current {
		// GODEBUG holds the library's own settings for the runtime.
		if old, set := os.LookupEnv(name); name != "GODEBUG" && (!set || old != value) {
			_ = os.Setenv(name, value) // fails only for an empty name
		}
	}
}
