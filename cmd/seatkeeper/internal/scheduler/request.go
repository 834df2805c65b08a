package scheduler

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// maxAlternatives limits the alternatives of one job, because each of them can cost a request to the cluster.
const maxAlternatives = 64

// demand is the number of seats of each resource that a job needs at the same time.
type demand map[string]int32

// request lists a job's alternatives in order of preference. The job needs one of them. An empty alternative needs no
// seats from Seatkeeper.
type request []demand

// add adds amount times multiple seats of a feature. A fraction is rounded up, because seats are indivisible.
func (d demand) add(feature, amount string, multiple int) error {
	n, err := strconv.ParseFloat(amount, 64)
	if err != nil || n < 0 || math.IsNaN(n) || math.IsInf(n, 0) {
		return fmt.Errorf("the job requests %q of %s, which is not a number of seats", amount, feature)
	}
	if n > 0 && multiple > 0 {
		d[feature] = int32(min(float64(d[feature])+math.Ceil(n*float64(multiple)), math.MaxInt32))
	}
	return nil
}

// addList adds a list of NAME or NAME=COUNT. It ignores names that are not features.
func (d demand) addList(list, features []string, multiple int) error {
	for _, resource := range list {
		name, amount, counted := strings.Cut(strings.TrimSpace(resource), "=")
		if !counted {
			amount = "1"
		}
		if slices.Contains(features, name) {
			if err := d.add(name, amount, multiple); err != nil {
				return err
			}
		}
	}
	return nil
}

// needsSeats reports whether any alternative needs seats.
func (r request) needsSeats() bool {
	return slices.ContainsFunc(r, func(d demand) bool { return len(d) > 0 })
}

// mentions reports whether any alternative needs seats of the feature.
func (r request) mentions(feature string) bool {
	return slices.ContainsFunc(r, func(d demand) bool { return d[feature] > 0 })
}

var errTooManyAlternatives = fmt.Errorf("the job requests more than %d alternatives", maxAlternatives)

// splitAny splits text at each of the separator characters, and drops empty parts.
func splitAny(text, separators string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(separators, r) })
}
