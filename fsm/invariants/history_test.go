package invariants

import (
	"fmt"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A history lists what has happened to a cluster, for a failure message.
type history []historyItem

// A historyItem is one step in the history of a test cluster: either a text note, or a command with its result.
type historyItem struct {
	note string
	result
	sameEntry  bool // true if the command is in the same log entry as the previous one
	clockError time.Duration
}

func (h *history) note(text string) { *h = append(*h, historyItem{note: text}) }

func (h *history) add(s result, sameEntry bool, clockError time.Duration) {
	*h = append(*h, historyItem{result: s, sameEntry: sameEntry, clockError: clockError})
}

const detailIndent = "\n             "

func (h history) String() string {
	var out strings.Builder
	for _, item := range h {
		if item.note != "" {
			fmt.Fprintf(&out, "%9s  %s\n", "--", item.note)
			continue
		}
		when := time.Duration(item.at).String()
		if item.sameEntry {
			when = "and"
		}
		fmt.Fprintf(&out, "%9s  %s", when, describe(item.cmd))
		if item.clockError != 0 {
			fmt.Fprintf(&out, " (the wall clock is off by %v)", item.clockError)
		}
		if !item.ok() {
			fmt.Fprintf(&out, "%s=> %s: %s", detailIndent, item.Refusal.Reason, item.Refusal.Message)
		}
		for _, e := range item.events {
			if e.Kind != lease.Denied {
				fmt.Fprintf(&out, "%s=> %s", detailIndent, describeEvent(e))
			}
		}
		out.WriteByte('\n')
	}
	return out.String()
}

func describeEvent(e lease.Event) string {
	text := fmt.Sprintf("%v: %s, %d %s/%s:%s", e.Kind, describe(e.Session), e.Count, e.Vendor, e.Feature, e.Version)
	switch e.Kind {
	case lease.Granted:
		return fmt.Sprintf("%s, lease %v, charge %d", text, e.Lease.ID, e.Charge)
	case lease.Ended:
		return fmt.Sprintf("%s, lease %v, %v", text, e.Lease.ID, e.Release)
	}
	return strings.TrimSpace(fmt.Sprintf("%s, ticket %d %s", text, e.Ticket, e.Reason))
}

// describe formats a command, a response or a part of either for a failure message.
func describe(value any) string { return proptest.Format(value, describePart) }

func describePart(part any) (text string) {
	switch x := part.(type) {
	case lease.SessionID:
		return fmt.Sprint("client-", generator.ClientNumber(x))
	case lease.Date:
		return fmt.Sprint("day0+", x.Time().Sub(generator.Launch.Time()))
	case []lease.Entitlement:
		for _, e := range x {
			e.Serial = ""
			text += detailIndent + describe(e)
		}
	case []lease.Rule:
		for _, rule := range x {
			text += detailIndent + describe(rule)
		}
	}
	return text
}
