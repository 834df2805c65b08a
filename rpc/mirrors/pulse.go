package mirrors

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	keyPrefix = "mirror/"
	// KeepPulse is how long the cluster keeps a mirror's status record. Because this lifetime is constant, the record's
	// age can be computed from its remaining time.
	KeepPulse = lease.MaxNoteTime
	// Abandoned is how old a mirror's status record must be before the mirror counts as stopped. The time is long
	// enough for a standby process to take over.
	Abandoned = time.Minute
	// maxProblem limits the length of one problem message, so that several messages fit into a mirror's status record.
	maxProblem = 320
)

// Pulse is the status record that a mirror's active process periodically writes to the cluster.
type Pulse struct {
	// Active identifies the active process. Active is empty after a clean shutdown.
	Active string `json:"active"`
	// ReportAge is the time since the third-party server last responded. If the server has never responded, ReportAge
	// counts from the mirror's first start.
	ReportAge time.Duration `json:"report_age_ns"`
	// Problems holds a message for each current problem. A problem keeps the same key for as long as it lasts.
	Problems map[string]string `json:"problems,omitempty"`
	// Age is the time since the status was written.
	Age time.Duration `json:"-"`
}

// PulseKey returns the key of the note that stores a mirror's status.
func PulseKey(mirror string) string { return keyPrefix + mirror }

// Text encodes the status as the text of a note. If the problem messages do not all fit, Text includes as many as
// possible, sorted by key.
func (p Pulse) Text() string {
	all := p.Problems
	keys := slices.Sorted(maps.Keys(all))
	for n := min(len(keys), 16); ; n-- {
		p.Problems = map[string]string{}
		for _, k := range keys[:n] {
			p.Problems[k] = fmt.Sprintf("%.*s", maxProblem, all[k])
		}
		if n < len(keys) {
			p.Problems["~more"] = fmt.Sprintf("see the mirror's log for further problems (%d not shown)", len(keys)-n)
		}
		text, _ := json.Marshal(p) // cannot fail for strings and numbers
		if len(text) <= lease.MaxNoteText || n == 0 {
			return string(text)
		}
	}
}

// ParsePulse decodes a mirror's status record, given the record's text and its remaining lifetime. The ages in the
// result are measured up to the current time.
func ParsePulse(text string, left time.Duration) (p Pulse, ok bool) {
	if json.Unmarshal([]byte(text), &p) != nil {
		return Pulse{}, false
	}
	p.Age = KeepPulse - left
	p.ReportAge += p.Age
	return p, true
}

// Mirror is a mirror's name and last status, as stored in the replicated state.
type Mirror struct {
	Tenant, Name string
	Pulse
}

// List returns the mirrors of a tenant, or of all tenants if tenant is empty.
func List(b *lease.Book, tenant string) (list []Mirror) {
	tenants := []string{tenant}
	if tenant == "" {
		tenants = append(b.TenantNames(), lease.DefaultTenant)
		slices.Sort(tenants)
	}
	for _, t := range slices.Compact(tenants) {
		for _, n := range b.Notes(t) {
			if name, ok := strings.CutPrefix(n.Key, keyPrefix); ok {
				if p, ok := ParsePulse(n.Text, n.Until.Sub(b.Now())); ok {
					list = append(list, Mirror{t, name, p})
				}
			}
		}
	}
	return list
}

// AlarmKind is the kind of every mirror alarm.
const AlarmKind = "mirror"

// Alarms returns the alarms of a tenant's mirrors, or of all mirrors if tenant is empty.
func Alarms(b *lease.Book, tenant string) (list []lease.Alarm) {
	for _, m := range List(b, tenant) {
		if m.Age > Abandoned {
			m.Problems = map[string]string{"abandoned": fmt.Sprintf(
				"has not run for %v, so its free seats are based on its last report; start the mirror, or remove it with `seatkeeper mirror remove`", m.Age.Round(time.Minute))}
		}
		for _, key := range slices.Sorted(maps.Keys(m.Problems)) {
			list = append(list, lease.Alarm{Kind: AlarmKind, Subject: m.Tenant + "/" + m.Name + "/" + key, Text: "mirror " + m.Name + ": " + m.Problems[key]})
		}
	}
	return list
}
