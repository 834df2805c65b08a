package cli

import (
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// LeaseIDs parses lease IDs. Each argument may be a comma-separated list of IDs.
func LeaseIDs(words []string) ([]uint64, error) {
	var ids []uint64
	for _, part := range config.SplitList(strings.Join(words, ",")) {
		id, err := strconv.ParseUint(part, 10, 64)
		if err != nil || id == 0 {
			return nil, Usagef("%q is not a valid lease ID: use the number in the LEASE column", part)
		}
		ids = append(ids, id)
	}
	return ids, nil
}
