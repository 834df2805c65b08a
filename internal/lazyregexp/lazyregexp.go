// Package lazyregexp compiles regular expressions on first use. Use it for package-level variables, because
// regexp.MustCompile would compile them at every start of a program, and most commands need none of them.
package lazyregexp

import (
	"regexp"
	"sync"
)

// New returns a function that returns the compiled pattern. If the pattern is invalid, that function panics.
func New(pattern string) func() *regexp.Regexp {
	var lazy struct { // sync.OnceValue would make more allocations at each start than a test allows
		once sync.Once
		re   *regexp.Regexp
	}
	return func() *regexp.Regexp {
		lazy.once.Do(func() { lazy.re = regexp.MustCompile(pattern) })
		return lazy.re
	}
}
