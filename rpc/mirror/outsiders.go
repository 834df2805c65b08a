package mirror

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/rpc/mirror/report"
)

// grant identifies a lease or booking that this cluster has granted. An empty user or host acts as a wildcard.
type grant struct{ id, user, host string }

// externalHolder is a checkout on the third-party server that matches no Seatkeeper lease or booking.
type externalHolder struct {
	report.Holder
	session string
}

// owner is a user and host, normalized so that names from both servers can be compared.
type owner struct{ user, host string }

// match records that a checkout on the third-party server was attributed to the leases or bookings of a certain user
// and host.
type match struct {
	holder report.Holder
	owner  owner
}

func (m *Mirror) ownerOf(user, host string) owner {
	if m.cfg.AnyHost {
		host = ""
	}
	if _, err := netip.ParseAddr(host); err != nil {
		host, _, _ = strings.Cut(host, ".")
	}
	return owner{strings.ToLower(user[strings.LastIndex(user, `\`)+1:]), strings.ToLower(host)}
}

// findExternal returns the checkouts on the third-party server that match no Seatkeeper lease or booking. Leases and
// bookings that name both a user and a host are matched first. Once a checkout is classified as external, it stays
// external. Otherwise it could be attributed to a new job that has not checked out its seat yet. If a checkout was
// attributed to a user's leases or bookings in the previous report, it is matched to them again before other checkouts
// are.
func (m *Mirror) findExternal(name string, f *feature, grants map[grant]int, known func(session string) bool) (list []externalHolder) {
	seats := map[owner]int{}
	for g, n := range grants {
		seats[m.ownerOf(g.user, g.host)] += n
	}
	listed := f.listed.Holders
	var candidates []int
	for i, h := range slices.Backward(listed) { // newest first, because an old checkout may have outlived its job
		if h.Host != "" && (h.Handle == "" || !known(m.session(name, h, 0))) {
			candidates = append(candidates, i)
		}
	}
	holders, explained := slices.Clone(listed), map[match]bool{}
	for pass := range 4 {
		for _, asBefore := range []bool{true, false} {
			for _, i := range candidates {
				h := &holders[i]
				who := m.ownerOf(h.User, h.Host)
				who = [...]owner{who, {user: who.user}, {host: who.host}, {}}[pass]
				if n, x := min(h.Count, seats[who]), (match{listed[i], who}); n > 0 && f.explained[x] == asBefore {
					h.Count, seats[who], explained[x] = h.Count-n, seats[who]-n, true
				}
			}
		}
	}
	f.explained = explained
	alike := map[report.Holder]int{}
	for _, h := range holders {
		if h.Count > 0 {
			list = append(list, externalHolder{h, m.session(name, h, alike[h])})
			alike[h]++
		}
	}
	return list
}

// session derives the session ID for an external checkout. The index argument distinguishes checkouts that are
// otherwise identical.
func (m *Mirror) session(feature string, h report.Holder, nth int) string {
	return m.derive(fmt.Sprintf("%q %d %d", []string{feature, h.User, h.Host, h.Display, h.Handle}, h.Count, nth))
}

func (m *Mirror) sessionSecret() string { return m.derive("secret") }

func (m *Mirror) derive(what string) string {
	mac := hmac.New(sha256.New, []byte(m.cfg.Secret))
	fmt.Fprintf(mac, "%q %q %s", m.tenant, m.cfg.Name, what)
	return hex.EncodeToString(mac.Sum(nil)[:16])
}
