package report

import (
	"fmt"
	"strings"
)

// names holds, in lower case, the users and hosts of the lines that can be split in only one way.
type names struct{ users, hosts map[string]bool }

// nameClients splits the words of each holder and queued request into user, host and display, and describes its line.
func (p *lmstat) nameClients() {
	known := names{map[string]bool{}, map[string]bool{}}
	for _, b := range p.blocks {
		for _, c := range b.clients {
			if at, sure := (names{}).hostIndex(c.words); sure && c.words != nil {
				known.users[strings.ToLower(strings.Join(c.words[:at], " "))] = true
				known.hosts[strings.ToLower(c.words[at])] = true
			}
		}
	}
	for _, b := range p.blocks {
		for i := range b.clients {
			c := &b.clients[i]
			if c.words == nil {
				continue
			}
			at, _ := known.hostIndex(c.words)
			c.User = cutName(strings.Join(c.words[:at], " "))
			c.Host = cutName(c.words[at])
			c.Display = cutName(strings.Join(c.words[at+1:], " "))
			p.Lines[c.line].Becomes = describeHolder(b.feature, c.Holder)
			if c.queued {
				p.Lines[c.line].Becomes = fmt.Sprintf("%s: %s is queued for %d", b.feature, c.Name(), c.Count)
			}
		}
	}
}

// hostIndex finds the host among the words for user, host and display, and reports whether the line itself shows it.
// Both the user and the display may contain spaces. The host is the word before a Unix display, or a word that appears
// twice in a row, because on Windows the display is usually the host name. Otherwise it is a host from another line,
// unless the first word is a user from another line.
func (n names) hostIndex(words []string) (at int, sure bool) {
	if len(words) <= 3 {
		return 1, true
	}
	for i := 1; i+1 < len(words) && !strings.ContainsAny(words[i], "/:"); i++ {
		if strings.EqualFold(words[i], words[i+1]) || hasPrefix(words[i+1], "/dev/", ":", words[i]+":") {
			return i, true
		}
		if n.hosts[strings.ToLower(words[i])] && (i == 1 || !n.users[strings.ToLower(words[0])]) {
			return i, false
		}
	}
	return 1, false
}
