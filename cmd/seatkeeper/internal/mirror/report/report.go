package report

import (
	"fmt"
	"strings"
	"time"
)

// The limits of a report. They leave room for 50,000 features with 100,000 holders.
const (
	MaxBytes = 32 << 20
	maxLines = 1_000_000 // empty lines do not count
)

// Format is the format of a report.
type Format string

// The supported report formats.
const (
	Lmstat  Format = "lmstat"
	Rlmstat Format = "rlmstat"
	List    Format = "list"
)

// Check returns an error if the format is unknown.
func (f Format) Check() error {
	if f != Lmstat && f != Rlmstat && f != List {
		return fmt.Errorf("%q: use lmstat, rlmstat or list", string(f))
	}
	return nil
}

// NoTotal means that the report did not say how many seats a pool has.
const NoTotal = -1

// Unlisted is the placeholder user name for seats that the report counts without saying who has or wants them.
const Unlisted = "unlisted"

// Report is one parsed usage report. All names in it are printable UTF-8 of at most lease.MaxNameLen bytes.
type Report struct {
	// Pools are in the order of the report. Features without a seat limit are omitted.
	Pools    []Pool    `json:"pools"`
	Failures []Failure `json:"failures"`
	// Lines describes how each non-empty line was interpreted.
	Lines []Line `json:"lines"`
	// Warnings names the counts that were lowered to the cluster's limit, and says if names may be misspelled.
	Warnings []string `json:"-"`
}

// Failure is a server or vendor daemon that the report says is down or unreachable, so that its pools are absent. One
// down member of a triad that still serves licenses is not a failure.
type Failure struct {
	// Server is named as in Pool. It is empty if the report does not say which server failed.
	Server string `json:"server"`
	Text   string `json:"text"`
}

// Pool is a number of interchangeable seats. The combination of Server, Vendor, Feature and Version is unique within a
// report. Server, Vendor and Version are empty if the report does not give them.
//
// Without -i, lmstat prints a feature's version and expiry only while the feature is in use, so Highest and Ends are
// empty for an idle feature. So is Vendor, if several vendor daemons share one list of features.
type Pool struct {
	// Server is the same in every report: port@host or the list of a triad for FlexNet, and the host for RLM.
	Server  string `json:"server"`
	Vendor  string `json:"vendor"`
	Feature string `json:"feature"`
	// Version is set only if the report gives this version's own total. It passes lease.CheckVersion.
	Version string `json:"version"`
	// Highest is the highest version that the report shows for the feature. It is set only if Version is empty.
	Highest string `json:"highest_version"`
	// Total can be lower than the number of seats in use. It is NoTotal if a list does not give it.
	Total int `json:"total"`
	// Ends is empty if the expiry is unknown. Otherwise its seats add up to Total, and the earliest end comes first. If
	// the report does not give the seats of each date, there is one element with the earliest date.
	Ends    []End    `json:"ends"`
	Holders []Holder `json:"holders"`
	// Reservations holds the reserved seats that are not in use, with one element for each owner.
	Reservations []Reservation `json:"reservations"`
	Queue        []Waiter      `json:"queue"`
}

// InUse returns the number of seats that the holders have.
func (p *Pool) InUse() (seats int) {
	for _, h := range p.Holders {
		seats += h.Count
	}
	return seats
}

// Reserved returns the number of seats that are reserved and not in use.
func (p *Pool) Reserved() (seats int) {
	for _, r := range p.Reservations {
		seats += r.Seats
	}
	return seats
}

// End says when some seats of a pool expire.
type End struct {
	Seats int `json:"seats"`
	// At is the end of the last valid day, which is midnight of the next day. It is zero if the seats never expire.
	At time.Time `json:"at,omitzero"`
}

// Holder is one checkout on the third-party server.
type Holder struct {
	// ID is unique within the pool, and is the same in every report for as long as the checkout lasts. It changes if
	// Count changes.
	ID string `json:"id"`
	// User, Host and Display can be split wrongly if a name contains spaces. Joined by spaces, they give the words of
	// the report. Host is empty if User is Unlisted.
	User    string `json:"user"`
	Host    string `json:"host"`
	Display string `json:"display"`
	// Version is the version that the program requested, and PoolVersion is the version under which the report lists
	// the checkout. Each is empty or passes lease.CheckVersion.
	Version     string `json:"version"`
	PoolVersion string `json:"pool_version"`
	Count       int    `json:"count"`
	// Start is zero if it is unknown.
	Start time.Time `json:"start,omitzero"`
	// Linger says that the seats are borrowed, or stay checked out for a time after the program exits.
	Linger bool `json:"linger"`
	// Handle is the part of the line that has the server's handle and the start time. It is empty in a list.
	Handle string `json:"handle"`
}

// Name returns user@host, or only the user if there is no host.
func (h Holder) Name() string { return strings.TrimSuffix(h.User+"@"+h.Host, "@") }

// Reservation is a number of seats that the third-party server keeps for one owner.
type Reservation struct {
	// Type is user, host, display, internet, project, group or host_group. Type and Name are empty if the owner is
	// unknown.
	Type  string `json:"type"`
	Name  string `json:"name"`
	Seats int    `json:"seats"`
}

// Waiter is a request in the third-party server's queue. If a report gives only the number of queued users, there is
// one Waiter with the user Unlisted and that number as its Count.
type Waiter struct {
	User    string `json:"user"`
	Host    string `json:"host"`
	Version string `json:"version"`
	Count   int    `json:"count"`
}

// Fate is the result of parsing a line.
type Fate string

// The possible results of parsing a line.
const (
	Counted       Fate = "counted"
	Skipped       Fate = "skipped"
	NotUnderstood Fate = "not understood"
)

// Line describes how one line of a report was interpreted.
type Line struct {
	Number  int    `json:"line"`
	Text    string `json:"text"`
	Fate    Fate   `json:"fate"`
	Becomes string `json:"becomes"`
}
