package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	lossSpan = 24 * time.Hour
	// maxUsagePages bounds the records that are read, the newest first, to 20,000.
	maxUsagePages = 20
	// maxClientsNamed is as many as a person reads.
	maxClientsNamed = 10
	// habitualLosses: one is a program that crashed, or a lid that was closed.
	habitualLosses = 2
)

// clientOf names the sender of a lease's heartbeats: for the holders of a foreign server, their mirror.
func clientOf(r *pb.UsageRecord) string {
	if strings.HasPrefix(r.Project, mirrors.Project("")) {
		return r.Project
	}
	return r.User + "@" + r.Host
}

// judgeClients names the clients that lose seats because their heartbeats do not arrive.
func (d *Doctor) judgeClients(ctx context.Context, api pb.ClusterClient) {
	losses := map[string]int{}
	counted := map[string]bool{} // the leases that a session loses together are one loss
	req := &pb.UsageRequest{Tenant: d.client.Tenant, From: d.Now().Add(-lossSpan).Format(time.RFC3339)}
	for range maxUsagePages {
		page, err := api.Usage(ctx, req)
		if err != nil {
			if req.PageToken == "" { // else the newest records are judged
				d.warn("clients", "", "not checked, because usage cannot be read: "+cli.APIError(err).Error(), "try seatkeeper usage --since 1d, also at another node (--addr)")
			}
			break
		}
		for _, r := range page.Records {
			if loss := r.SessionId + r.End; r.Reason == lease.ReleasedMissedHeartbeat.String() && !counted[loss] {
				counted[loss] = true
				losses[clientOf(r)]++
			}
		}
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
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
	what := "seats lost by missed heartbeats within a day: " + strings.Join(named, ", ")
	if losses[clients[0]] < habitualLosses && len(clients) <= maxClientsNamed {
		d.ok("clients", "", "%s", what)
		return
	}
	d.warn("clients", "", what, "their programs are killed, or their machines sleep or lose the network: seatkeeper usage --host HOST shows when (runbook, Clients intermittently lose licences)")
}
