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

// grant is seats that this cluster has given out. An empty user or host stands for any.
type grant struct{ id, user, host string }

// outsider is a holder that no grant explains.
type outsider struct {
	report.Holder
	session string
}

// owner is a user on a host, spelled so that both servers agree.
type owner struct{ user, host string }

// match is a holder, and the owner of grants that explain it.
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

// explain takes from the holders what the grants explain, the most exact grants first, and returns
// the outsiders. A use that was an outsider's before stays one: else a job that has yet to fetch its
// seat would hide it. A use that a kind of grant explained before has the first claim to that kind.
func (m *Mirror) explain(name string, f *feature, grants map[grant]int, known func(session string) bool) (list []outsider) {
	seats := map[owner]int{}
	for g, n := range grants {
		seats[m.ownerOf(g.user, g.host)] += n
	}
	listed := f.listed.Holders
	var candidates []int
	for i, h := range slices.Backward(listed) { // the oldest line is the likeliest to have outlived its job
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
			list = append(list, outsider{h, m.session(name, h, alike[h])})
			alike[h]++
		}
	}
	return list
}

// session is the id of the session for the nth of equal holders.
func (m *Mirror) session(feature string, h report.Holder, nth int) string {
	return m.derive(fmt.Sprintf("%q %d %d", []string{feature, h.User, h.Host, h.Display, h.Handle}, h.Count, nth))
}

func (m *Mirror) sessionSecret() string { return m.derive("secret") }

func (m *Mirror) derive(what string) string {
	mac := hmac.New(sha256.New, []byte(m.cfg.Secret))
	fmt.Fprintf(mac, "%q %q %s", m.tenant, m.cfg.Name, what)
	return hex.EncodeToString(mac.Sum(nil)[:16])
}
