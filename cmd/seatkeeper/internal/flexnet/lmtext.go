package flexnet

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/lease/flexnet"
)

// This file prints FlexNet's lmstat format. Scripts, metrics exporters and job schedulers parse lmstat's output, so
// every space matters. The code here only formats data and never queries a cluster.

// lmBanner is the first line of the output, where FlexNet prints its copyright notice.
const lmBanner = "lmutil - Seatkeeper lmstat-format view"

var lmBetweenSystems = strings.Repeat("-", 76)

// lmSystem is a license server system as lmstat shows it.
type lmSystem struct {
	Nodes   []lmNode
	Vendors []*lmVendor
}

// lmNode is one server. Host is a DNS name, never an IP address.
type lmNode struct {
	Host    string
	Port    int
	Up      bool
	Master  bool
	Version string // v[\d.]+
}

func (n lmNode) isCalled(name string) bool {
	label, _, _ := strings.Cut(n.Host, ".")
	return name == n.Host || name == label
}

// lmVendor is one vendor and its features. Down is true if checkouts are currently impossible.
type lmVendor struct {
	Name     string
	Version  string
	Down     bool
	Features []*lmFeature
}

// lmFeature is one feature of one vendor.
type lmFeature struct {
	Name      string
	Uncounted bool
	Licensed  int // includes license entries that have expired or are not yet valid
	Pools     []*lmPool
}

// lmPool holds the seats and users of one version of a feature.
type lmPool struct {
	Version      string
	Expiry       string // d-mmm-yyyy, or empty if it is unknown
	Issued       int
	Reservations []lmReservation
	Users        []lmUser
	Waiting      []lmWaiting
	// Taken is the number of seats that are checked out. It is set only if Users omits other users.
	Taken int
}

// lmReservation describes seats that are reserved but not in use.
type lmReservation struct {
	Count      int
	Type, Name string // USER HOST DISPLAY GROUP HOST_GROUP INTERNET PROJECT
}

// lmUser is one user line in the output. A user line represents one lease, or a group of leases that share seats. A
// group is shown as its oldest lease.
type lmUser struct {
	User, Host, Display string
	Handle              uint64
	Version             string // the requested version; empty means any
	PaysFor             string // "POOL:FEATURE" if these are suite seats or license tokens that FEATURE uses
	Since               time.Time
	Count               int
	// Linger is the time left until a borrowed or lingering lease ends. Heartbeats do not extend that time. LingerOf is
	// the total time from the checkout to the end of the lease. Linger and LingerOf are 0 for an ordinary lease.
	Linger, LingerOf time.Duration
	// Lingers is true if a third-party server marks the checkout as lingering. Both times are then unknown, and 0.
	Lingers bool
}

// lmWaiting is one request in the queue.
type lmWaiting struct {
	User, Host, Display string
	Version             string // the requested version
	Handle              uint64
	Count               int
}

// inUse returns the number of seats that the feature's header line reports as in use. The number is the sum of the
// reservations and checkouts listed below the header, and of the checkouts that the caller may not see.
func (p *lmPool) inUse() (n int) {
	for _, u := range p.Users {
		n += u.Count
	}
	n = max(n, p.Taken)
	for _, r := range p.Reservations {
		n += r.Count
	}
	return n
}

func (p *lmPool) lines() int { return len(p.Reservations) + len(p.Users) + len(p.Waiting) }

// The licenses function formats a count as "1 license" or "N licenses".
func licenses(n int) string { return cli.Plural(n, "license") }

// lmView selects which parts of the lmstat output to print.
type lmView struct {
	// ServersOnly omits the vendors, NoFeatures omits their features, and NoUsers shows only each feature's totals.
	ServersOnly, NoFeatures, NoUsers bool
	// Feature and Vendor filter the output. An empty value matches everything.
	Feature, Vendor string
	// Active omits features that have no users, waiters or reservations.
	Active bool
	// Seconds shows start times with seconds.
	Seconds bool
}

// lmPrinter prints the selected parts of a license server system's status.
type lmPrinter struct {
	w    io.Writer
	view lmView
}

func (p *lmPrinter) line(format string, args ...any) { fmt.Fprintf(p.w, format+"\n", args...) }

// lmHeading prints the two lines that start all lmstat output.
func lmHeading(w io.Writer, now time.Time) {
	fmt.Fprintf(w, "%s\nFlexible License Manager status on %s\n", lmBanner, now.Format("Mon 1/2/2006 15:04"))
}

func writeSystem(w io.Writer, s *lmSystem, v lmView) {
	p := &lmPrinter{w: w, view: v}
	p.servers(s)
	if v.ServersOnly {
		return
	}
	vendors := slices.DeleteFunc(slices.Clone(s.Vendors), func(d *lmVendor) bool { return v.Vendor != "" && d.Name != v.Vendor })
	if len(vendors) > 0 {
		p.vendors(vendors, s.master())
	}
}

func (p *lmPrinter) servers(s *lmSystem) {
	var list []string
	for _, n := range s.Nodes {
		list = append(list, strconv.Itoa(n.Port)+"@"+n.Host)
	}
	p.line("\nLicense server status: %s", strings.Join(list, ","))
	if len(s.Nodes) > 0 {
		p.line("    License file(s) on %s: floating.lic:", s.Nodes[0].Host)
	}
	p.line("")
	for _, n := range s.Nodes {
		switch {
		case !n.Up:
			label, _, _ := strings.Cut(n.Host, ".")
			p.line(`%s: Cannot connect to license server system. (-15,570:115 "Operation now in progress")`, label)
		case n.Master:
			p.line("%s: license server UP (MASTER) %s", n.Host, n.Version)
		default:
			p.line("%s: license server UP %s", n.Host, n.Version)
		}
	}
}

func (p *lmPrinter) vendors(list []*lmVendor, at lmNode) {
	p.line("\nVendor daemon status (on %s):\n", at.Host)
	for _, d := range list {
		if d.Down {
			p.line("  %s: %v", d.Name, lmVendorGone)
		} else {
			p.line("  %s: UP %s", d.Name, d.Version)
		}
	}
	if p.view.NoFeatures || list[0].Down {
		return
	}
	p.line("Feature usage info:\n")
	for _, d := range list {
		for _, f := range d.Features {
			if p.wants(f) {
				p.feature(d, f, at)
				p.line("")
			}
		}
	}
}

// The master method returns the server that lmstat shows as the host of the vendor daemons. The method picks the
// leader, or the first running server if there is no leader.
func (s *lmSystem) master() lmNode {
	for _, n := range s.Nodes {
		if n.Master {
			return n
		}
	}
	for _, n := range s.Nodes {
		if n.Up {
			return n
		}
	}
	return lmNode{Host: "unknown"}
}

func (p *lmPrinter) wants(f *lmFeature) bool {
	if p.view.Feature != "" && f.Name != p.view.Feature {
		return false
	}
	if !p.view.Active {
		return true
	}
	return slices.ContainsFunc(f.Pools, func(q *lmPool) bool { return q.lines() > 0 })
}

func (p *lmPrinter) feature(d *lmVendor, f *lmFeature, at lmNode) {
	issued, used := 0, 0
	for _, q := range f.Pools {
		issued += q.Issued
		used += q.inUse()
	}
	switch {
	case f.Uncounted:
		p.line("Users of %s:  (Uncounted, node-locked)", f.Name)
	case issued == 0 && used == 0: // monitoring checks would mistake "0 of 0" for a full pool
		p.line("Users of %s:  (Error: %s, unsupported by licensed server)", f.Name, licenses(f.Licensed))
		return
	default:
		p.line("Users of %s:  (Total of %s issued;  Total of %s in use)", f.Name, licenses(issued), licenses(used))
	}
	for _, q := range f.Pools {
		if q.lines() > 0 && !p.view.NoUsers {
			p.pool(d, f, q, at)
		}
	}
}

// lmTerms describes a license. If the expiry is unknown, the line is that of older versions of FlexNet, which have none.
func lmTerms(feature, version, vendor, expiry string) string {
	terms := fmt.Sprintf(`"%s" v%s, vendor: %s`, feature, version, vendor)
	if expiry != "" {
		terms += ", expiry: " + expiry
	}
	return terms
}

func (p *lmPrinter) pool(d *lmVendor, f *lmFeature, q *lmPool, at lmNode) {
	p.line("")
	p.line("  %s", lmTerms(f.Name, q.Version, d.Name, q.Expiry))
	if f.Uncounted {
		p.line("  uncounted nodelocked license")
	} else {
		p.line("  floating license")
	}
	p.line("")
	for _, r := range q.Reservations {
		p.line("\t%s for %s %s (%s/%d)", cli.Plural(r.Count, "RESERVATION"), r.Type, r.Name, at.Host, at.Port)
	}
	for _, u := range q.Users {
		p.user(q, &u, at)
	}
	for _, x := range q.Waiting {
		p.line("    %s %s %s %s (v%s) (%s/%d %d) queued for %s", x.User, x.Host, x.Display, x.Version, q.Version,
			at.Host, at.Port, x.Handle, licenses(x.Count))
	}
}

func (p *lmPrinter) user(q *lmPool, u *lmUser, at lmNode) {
	layout := "Mon 1/2 15:04"
	if p.view.Seconds {
		layout += ":05"
	}
	start := u.Since.Format(layout)
	if u.Since.Hour() < 10 {
		start = strings.Replace(start, " 0", " ", 1) // FlexNet prints the hour without a leading zero
	}
	more := ""
	if u.Count != 1 {
		more = ", " + licenses(u.Count)
	}
	if u.LingerOf > 0 || u.Lingers {
		more += fmt.Sprintf("  (linger: %d / %d)", int64(u.Linger/time.Second), int64(u.LingerOf/time.Second))
	}
	p.line("    %s %s %s (v%s) (%s/%d %d), start %s%s", u.User, u.Host, strings.TrimSpace(u.Display+" "+u.PaysFor), cmp.Or(u.Version, q.Version),
		at.Host, at.Port, u.Handle, start, more)
}

// lmLicense is one entry of an installed license.
type lmLicense struct {
	Feature, Version, Vendor string
	Count                    int    // 0 means uncounted
	Expiry                   string // empty if it is unknown
}

// writeLicenses prints the output of lmstat -i, which lists the licensed seats without their usage. Newer
// versions of FlexNet print the vendor before the expiry, and some tools can read only one of the two layouts.
func writeLicenses(w io.Writer, list []lmLicense, vendorFirst bool) {
	fmt.Fprint(w, `
NOTE: lmstat -i does not give information from the server,
      but only reads the license file.  For this reason,
      lmstat -a is recommended instead.

`)
	row := func(feature, version, count, expiry, vendor string) {
		// The explicit spaces keep the columns apart even when a value overflows its width.
		if vendorFirst {
			fmt.Fprintf(w, "%-31s %-11s %-12s %-13s %s\n", feature, version, count, vendor, expiry)
		} else {
			fmt.Fprintf(w, "%-31s %-11s %-12s %-12s %s\n", feature, version, count, expiry, vendor)
		}
	}
	row("Feature", "Version", "#licenses", "Expires", "Vendor")
	row("_______", "_________", "_________", "__________", "______")
	for _, l := range list {
		if l.Expiry == "" {
			continue
		}
		if vendorFirst && l.Expiry == lmNever {
			l.Expiry = "permanent(no expiration date)"
		}
		row(l.Feature, l.Version, strconv.Itoa(l.Count), l.Expiry, l.Vendor)
	}
}

// lmNever is FlexNet's date for a license that never expires.
const lmNever = "1-jan-0"

// lmExpiry formats a license's last valid day. The API reports the expiry as the first instant after the last valid
// day.
func lmExpiry(rfc3339, tz string) string {
	t, err := view.LastDay(rfc3339, tz)
	if err != nil {
		return lmNever
	}
	return strings.ToLower(t.Format("2-Jan-2006"))
}

// Other programs split lmstat's lines at spaces, so the functions below replace any character in a name that would
// break parsing. lmremove and lmborrow accept the converted names too.

func lmUserName(s string) string    { return lmWord(s) }
func lmFeatureName(s string) string { return lmWord(s) }

// lmWord converts a name to a single ASCII word, because metrics exporters cannot parse other names.
func lmWord(s string) string {
	return strings.Map(func(r rune) rune {
		if r > unicode.MaxASCII {
			return '_'
		}
		return r
	}, flexnet.Word(s))
}

// lmDisplay converts a display name to one word. An empty display becomes a dash, so that the number of columns stays
// the same.
func lmDisplay(s string) string {
	if s == "" {
		return "-"
	}
	return lmWord(s)
}

// lmHost converts a host name so that it contains only letters, digits, dashes and dots.
func lmHost(s string) string { return flexnet.Host(s) }

// lmVendorName and lmGroup convert a name so that it matches \w+.
func lmVendorName(s string) string { return flexnet.Name(s) }
func lmGroup(s string) string      { return flexnet.Name(s) }

// lmVersionOf converts a version so that it matches [\w.]+.
func lmVersionOf(s string) string {
	if s == "" {
		return "0"
	}
	parts := strings.Split(s, ".")
	for i, p := range parts {
		if p != "" {
			parts[i] = flexnet.Name(p)
		}
	}
	return strings.Join(parts, ".")
}
