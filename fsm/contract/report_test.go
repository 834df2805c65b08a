package contract

import (
	"fmt"
	"strings"
)

// describe lists the history, and the state in which it stopped.
func (s *site) describe() string {
	var b strings.Builder
	fmt.Fprintf(&b, "History from %s, with log version %d:\n", day(0), s.logVersion)
	for _, step := range s.log {
		fmt.Fprintf(&b, "    %s\n", step)
	}
	fmt.Fprintf(&b, "Documents on %s:\n", s.today)
	for _, d := range s.docs {
		fmt.Fprintf(&b, "    %s\n", d)
	}
	b.WriteString("Seats, in the most likely guess:\n")
	for _, p := range s.pools {
		if p.seats > 0 || p.used > 0 {
			fmt.Fprintf(&b, "    %s (share: %s): %d sold, %d overdraft, %d in use\n", p, p.share, p.seats, p.overdraft, p.used)
		}
	}
	b.WriteString("Leases:\n")
	for _, l := range s.list() {
		if p := s.program(l.id); p != nil {
			fmt.Fprintf(&b, "    %s: %s\n", p.request, l)
		} else {
			fmt.Fprintf(&b, "    lease %d: %s\n", l.id, l)
		}
	}
	return b.String()
}

func (q request) String() string {
	text := fmt.Sprintf("session %d (%s@%s, %d of %s", q.session, q.user, q.host, q.seats, q.feature)
	if q.version > 0 {
		text += fmt.Sprint(" ", q.version)
	}
	if q.edition != "" {
		text += " " + q.edition
	}
	if q.vendor != "" {
		text += " from " + q.vendor
	}
	if q.tenant != "default" {
		text += " in " + q.tenant
	}
	if q.borrow {
		text += ", to borrow"
	}
	return text + ")"
}

func (l listing) String() string {
	text := fmt.Sprintf("version %d", l.version)
	if l.edition != "" {
		text += " " + l.edition
	}
	text += fmt.Sprintf(", %s, charge %d", l.state, l.charge)
	if l.payer != "" {
		text += fmt.Sprintf(", draw %d with %d of %s %d", l.draw, l.paid, l.payer, l.payerVersion)
	}
	if l.overdraft {
		text += ", overdraft"
	}
	return text
}
