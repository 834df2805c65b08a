package changes

import (
	"fmt"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// This file has the sentences that previews and the record both use.

// TokenStatement describes an access token, without its secret.
func TokenStatement(x *access.Token) string {
	expires := ""
	if x.Expires != 0 {
		expires = ", expires " + x.Expires.Time().Format(time.RFC3339)
	}
	return fmt.Sprintf("access token %s has the role %s%s%s%s%s%s", x.ID, x.Role,
		Labeled(", tenant ", x.Tenant), Labeled(", vendor ", x.Vendor), Labeled(", user ", x.User), expires, Labeled(": ", x.Description))
}

// LeaseStatement says who holds a lease.
func LeaseStatement(l *lease.Lease) string {
	return fmt.Sprintf("%s holds %s (lease %d)", who(l.Principal), seatsOf(l.Count, l.Feature), l.ID)
}

// WaitStatement says who waits in a queue entry.
func WaitStatement(w *lease.QueueEntry) string {
	var features []string
	for _, it := range w.Items {
		features = append(features, it.Feature)
	}
	return who(w.Principal) + " waits for " + strings.Join(features, ", ") + Labeled(" for the booking ", w.Books)
}

func who(p lease.Principal) string { return p.User + Labeled(" on ", p.Host) }

func seatsOf(count int, feature string) string { return lease.Plural(count, "seat") + " of " + feature }

// Labeled returns a value with its label, or "" if the value is empty.
func Labeled(label, value string) string {
	if value == "" {
		return ""
	}
	return label + value
}
