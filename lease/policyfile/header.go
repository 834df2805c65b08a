package policyfile

import (
	"fmt"
	"strconv"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// This file writes and reads the line with which "seatkeeper policy show" says which version it has exported.

var header = lazyregexp.New(`(?m)^(# (?:version (\d+)|tenant .* has no policy: all users may use all seats))[ \t]*\n`)

// Header returns the first line of an exported policy. A tenant without a policy has version 0.
func Header(tenant string, version uint64) string {
	if version == 0 {
		return "# tenant " + tenant + " has no policy: all users may use all seats"
	}
	return fmt.Sprint("# version ", version)
}

// FindHeader returns the Header among the comments at the top of a file, and its version. The line is empty if there is none.
func FindHeader(text string) (line string, version uint64) {
	match := header().FindStringSubmatch(firstKey().FindString(plaintext.LineFeeds(text)))
	if match == nil {
		return "", 0
	}
	version, _ = strconv.ParseUint(match[2], 10, 64) // no number means no policy
	return match[1], version
}

func withoutHeaders(text string) string {
	top := firstKey().FindString(text)
	return header().ReplaceAllString(top, "") + text[len(top):]
}
