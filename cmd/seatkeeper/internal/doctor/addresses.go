package doctor

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

const getToken = "ask the cluster's administrator for a connection string, or for an access token to set as SEATKEEPER_TOKEN; with the role operator, doctor can also examine the nodes"

// The addresses method returns the addresses that doctor contacts first. The list combines the addresses in the client
// settings with those of the local node. Saved members are left out, because a node that responds knows the current ones.
func (d *Doctor) addresses() []string {
	list := config.SplitList(d.client.Addr)
	list = slices.DeleteFunc(list, func(address string) bool { return slices.Contains(d.savedMembers, address) })
	if d.Server == nil {
		return list
	}
	if d.Server.TLS.APICert != "" && d.client.CACert == "" {
		return list // the system's CAs can verify the node only by the name in its API certificate
	}
	own := d.advertisedAPI()
	bound := d.Server.BoundAPIAddress()
	if d.Server.Origin["client.addr"] == "" {
		list = nil // use the local node's address instead of the default client address
	}
	scheme := "http://"
	if d.Server.TLS.Enabled() {
		scheme = "https://"
	}
	return append(list, scheme+own, scheme+bound)
}

// isLocalNode reports whether an address is that of the node whose config file doctor checks.
func (d *Doctor) isLocalNode(v *Visit) bool {
	return d.Server != nil && (v.address == d.advertisedAPI() || v.address == d.Server.BoundAPIAddress())
}

func (d *Doctor) advertisedAPI() string {
	return config.Advertised(d.Server.API.Bind, d.Server.API.Advertise)
}
