package doctor

import (
	"net"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

const getToken = "ask the cluster's administrator for a connection string, or for an access token to set as SEATKEEPER_TOKEN; with the role operator, doctor can also examine the nodes"

// The addresses method returns the addresses that doctor contacts first. The list combines the addresses in the client
// settings with those of the local node.
func (d *Doctor) addresses() []string {
	list := config.SplitList(d.client.Addr)
	if d.Server == nil {
		return list
	}
	if d.Server.TLS.APICert != "" && d.client.CACert == "" {
		return list // the system's CAs can verify the node only by the name in its API certificate
	}
	own := config.Advertised(d.Server.API.Bind, d.Server.API.Advertise)
	bound := d.Server.API.Bind
	if host, port, err := net.SplitHostPort(bound); err == nil && config.IsWildcard(host) {
		bound = net.JoinHostPort("127.0.0.1", port)
	}
	if d.Server.Origin["client.addr"] == "" {
		list = nil // use the local node's address instead of the default client address
	}
	if d.Server.TLS.Enabled() {
		own, bound = "https://"+own, "https://"+bound
	}
	return append(list, own, bound)
}
