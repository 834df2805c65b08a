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
	// KeepPulse is the time for which every pulse is stored: what is left of it gives its age.
	KeepPulse = lease.MaxNoteTime
	// Abandoned is the age of a pulse by which a second mirror would have taken over.
	Abandoned = time.Minute
	// maxProblem bounds the characters of one problem, so that several fit into a note.
	maxProblem = 320
)

// Pulse is what the active process of a mirror last said.
type Pulse struct {
	// Active names the process; it is empty after an orderly stop.
	Active string `json:"active"`
	// ReportAge is the time since the foreign server last answered, or else since the first start.
	ReportAge time.Duration `json:"report_age_ns"`
	// Problems are sentences, by a key that stays the same while the problem lasts.
	Problems map[string]string `json:"problems,omitempty"`
	// Age is the time since it was written.
	Age time.Duration `json:"-"`
}

// PulseKey is the key of a mirror's note.
func PulseKey(mirror string) string { return keyPrefix + mirror }

// Text is the pulse as a note, with as many problems as fit, in the order of their keys.
func (p Pulse) Text() string {
	all := p.Problems
	keys := slices.Sorted(maps.Keys(all))
	for n := min(len(keys), 16); ; n-- {
		p.Problems = map[string]string{}
		for _, k := range keys[:n] {
			p.Problems[k] = fmt.Sprintf("%.*s", maxProblem, all[k])
		}
		if n < len(keys) {
			p.Problems["~more"] = fmt.Sprintf("%d more problems are in its log", len(keys)-n)
		}
		text, _ := json.Marshal(p) // strings and numbers
		if len(text) <= lease.MaxNoteText || n == 0 {
			return string(text)
		}
	}
}

// ParsePulse reads a note that has the given time left. The ages are those of now.
func ParsePulse(text string, left time.Duration) (p Pulse, ok bool) {
	if json.Unmarshal([]byte(text), &p) != nil {
		return Pulse{}, false
	}
	p.Age = KeepPulse - left
	p.ReportAge += p.Age
	return p, true
}

// Mirror is one mirror as a node knows it.
type Mirror struct {
	Tenant, Name string
	Pulse
}

// List returns the mirrors of a tenant ("" = all).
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

// AlarmKind is the kind of all alarms of mirrors.
const AlarmKind = "mirror"

// Alarms returns what is wrong with the mirrors of a tenant ("" = all).
func Alarms(b *lease.Book, tenant string) (list []lease.Alarm) {
	for _, m := range List(b, tenant) {
		if m.Age > Abandoned {
			m.Problems = map[string]string{"abandoned": fmt.Sprintf(
				"not running for %v, so free seats are those of its last report: start it, or end it with seatkeeper mirror remove", m.Age.Round(time.Minute))}
		}
		for _, key := range slices.Sorted(maps.Keys(m.Problems)) {
			list = append(list, lease.Alarm{Kind: AlarmKind, Subject: m.Tenant + "/" + m.Name + "/" + key, Text: "mirror " + m.Name + ": " + m.Problems[key]})
		}
	}
	return list
}
