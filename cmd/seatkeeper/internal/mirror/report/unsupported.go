package report

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// unsupportedServers lists the license servers whose reports are recognized only to give a clear error.
var unsupportedServers = []struct {
	name string
	line func() *regexp.Regexp
}{
	{"LM-X", lazyregexp.New(`^LM-X (End-user Utility|License Server)`)},
	{"DSLS", lazyregexp.New(`^(License Administration Tool Version |(admin > ?)?Editor,EditorId,Feature,)`)},
	{"LS-DYNA", lazyregexp.New(`^(Using (user specified|default) server \d+@|PROGRAM EXPIRATION CPUS |User Host Program Started )`)},
}

const useAList = `use lmstat or rlmstat output, or set mirror.format to list and convert the report to lines of "USER HOST FEATURE COUNT"`

// unsupported returns an error if the lines are the report of a license server that has no parser.
func unsupported(lines []Line) error {
	for _, server := range unsupportedServers {
		if slices.ContainsFunc(lines, func(l Line) bool { return server.line().MatchString(l.Text) }) {
			return fmt.Errorf("the report format of %s is not supported: %s", server.name, useAList)
		}
	}
	return nil
}
