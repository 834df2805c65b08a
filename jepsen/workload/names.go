package workload

import (
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// spelling returns the n-th way in which a client reports its user and its host. All of them mean one user on one machine.
func spelling(client string, n int) (user, host string) {
	users := []string{client, strings.ToUpper(client), client + "@" + history.Domain, strings.ToUpper(history.Domain) + `\` + client}
	hosts := []string{client + "-host", strings.ToUpper(client) + "-HOST", client + "-Host"}
	return users[n%len(users)], hosts[n%len(hosts)]
}

// firstSpelling differs between clients, so that the clients that keep their first session use all spellings too.
func firstSpelling(client string) (n int) {
	for _, letter := range client {
		n += int(letter)
	}
	return n
}
