package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	lossWindow = 24 * time.Hour
	// maxUsagePages limits the search for lost seats to the newest 20,000 usage records.
	maxUsagePages = 20
	// maxClientsNamed keeps the list of clients short enough to read.
	maxClientsNamed = 10
	// repeatedLosses is how many times a mirror must lose its seats before doctor warns about it. Other clients cause no
	// warning, because a laptop loses its seats whenever it sleeps.
	repeatedLosses = 2
)

// clientOf identifies the client that sends a lease's heartbeats. For a checkout on a third-party license server,
// the client is the mirror process that reports the checkout.
func clientOf(r *pb.UsageRecord) string {
	if strings.HasPrefix(r.Project, lease.MirrorProjectPrefix) {
		return r.Project
	}
	return r.User + "@" + r.Host
}

// checkClients reports the clients that lost seats because their heartbeats did not arrive.
func (d *Doctor) checkClients(ctx context.Context, api pb.ClusterClient) {
	losses := map[string]int{}
	counted := map[string]bool{} // if a session loses several leases at once, count only one loss
	req := &pb.UsageRequest{Tenant: d.client.Tenant, From: d.Now().Add(-lossWindow).Format(time.RFC3339)}
	pages := 0
	for page, err := range cli.Pages(ctx, api.Usage, req, &req.PageToken) {
		if err != nil {
			if pages == 0 { // if a later page fails, check the records read so far
				d.warn("clients", "", "skipped because the usage records cannot be read: "+cli.APIError(err).Error(), "try seatkeeper usage --since 1d, on this node and on another (--addr)")
			}
			break
		}
		for _, r := range page.Records {
			if loss := r.SessionId + r.End; r.Reason == lease.ReleasedMissedHeartbeat.String() && !counted[loss] {
				counted[loss] = true
				losses[clientOf(r)]++
			}
		}
		pages++
		if pages == maxUsagePages {
			break
		}
	}
	if len(losses) == 0 {
		return
	}
	clients := sortedKeys(losses)
	slices.SortStableFunc(clients, func(a, b string) int { return losses[b] - losses[a] })
	var named []string
	for _, c := range clients[:min(len(clients), maxClientsNamed)] {
		named = append(named, fmt.Sprintf("%s (%d)", c, losses[c]))
	}
	if more := len(clients) - len(named); more > 0 {
		named = append(named, fmt.Sprintf("and %d more", more))
	}
	what := "clients that lost seats because of missed heartbeats in the last 24 hours: " + strings.Join(named, ", ")
	failingMirror := func(client string) bool {
		return strings.HasPrefix(client, lease.MirrorProjectPrefix) && losses[client] >= repeatedLosses
	}
	if !slices.ContainsFunc(clients, failingMirror) {
		d.ok("clients", "", "%s", what)
		return
	}
	d.warn("clients", "", what, "check whether the mirror's processes are killed, or their machines lose the network (see docs/operate/troubleshooting.md)")
}
