package doctor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// judgeLicences looks at the licences and pools of the cluster.
func (d *Doctor) judgeLicences(ctx context.Context, api pb.ClusterClient) {
	list, err := api.LicenseList(ctx, &pb.LicenseListRequest{Tenant: d.client.Tenant})
	if err != nil {
		d.warn("licence", "", "the licences cannot be read: "+cli.APIError(err).Error(), "get the cluster a leader first")
		return
	}
	if len(list.Licenses) == 0 {
		d.warn("licence", "", fmt.Sprintf("tenant %s has no licence", d.client.Tenant), "seatkeeper license apply FILE (--tenant chooses another tenant)")
	}
	st, err := api.Status(ctx, &pb.StatusRequest{Tenant: d.client.Tenant})
	if err != nil {
		d.warn("licence", "", "the pools cannot be read: "+cli.APIError(err).Error(), "get the cluster a leader first")
		return
	}
	served := map[string]bool{}
	for _, p := range st.Pools {
		d.judgePool(p)
		d.judgeEnds(p)
		for _, name := range append([]string{p.Feature}, p.Packages...) {
			served[name] = served[name] || p.Total > 0
		}
	}
	for _, l := range list.Licenses {
		d.judgeLicence(ctx, l, served)
	}
}

// clusterAsNamed is the key or the id of our cluster, whichever the cluster line of a licence asks for.
func (d *Doctor) clusterAsNamed(ctx context.Context, line string) string {
	if line != "" && d.clusterKey == "" && d.anyWho() {
		d.clusterKey = d.askClusterKey(ctx)
	}
	return license.ClusterName(line, d.cluster(), d.clusterKey)
}

// askClusterKey needs no leader. If it fails, other findings say why.
func (d *Doctor) askClusterKey(ctx context.Context) string {
	c, err := d.dialCluster()
	if err != nil {
		return ""
	}
	defer c.Close()
	st, _ := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: d.client.Tenant, Stale: true})
	return st.GetClusterKey()
}

func (d *Doctor) anyWho() bool { return len(d.nodes()) > 0 }

const renewLicence = "ask the vendor for a new one, then seatkeeper license apply --replace FILE"

// judgeLicence takes a line that has not begun for a renewal if its feature is served meanwhile.
func (d *Doctor) judgeLicence(ctx context.Context, l *pb.License, served map[string]bool) {
	if ours := d.clusterAsNamed(ctx, l.Cluster); l.Cluster != "" && l.Cluster != ours {
		d.Fail("licence", l.Id, fmt.Sprintf("licence %s is bound to cluster %s, this is %s", l.Id, l.Cluster, ours), "ask the vendor for one that names this cluster")
		return
	}
	for _, f := range l.Features {
		if f.State == "not_started" && !served[f.Feature] {
			d.warn("licence", l.Id, fmt.Sprintf("%s %s of licence %s does not start before %s", f.Feature, f.Version, l.Id, admin.DayIn(f.Start, f.Lineage.GetTz())),
				"wait, or look at the clocks of the nodes")
		}
	}
	d.ok("licence", l.Id, "licence %s of %s is installed: %d features", l.Id, l.Vendor, len(l.Features))
}

// judgeEnds reports the seats that end soon and are not renewed.
func (d *Doctor) judgeEnds(p *pb.PoolStatus) {
	ends, pool := p.Ends, p.Feature+" "+p.Version
	if len(ends) == 0 && p.Free == nil { // an older leader says neither
		ends = []*pb.PoolEnd{{Seats: p.Total, At: p.Expiry, Tz: p.Tz, GraceEnd: p.GraceEnd}}
	}
	for _, e := range ends {
		seats := fmt.Sprintf("%d of %d seats of %s", e.Seats, max(p.Total, e.Seats), pool)
		if p.Uncounted {
			seats = "all seats of " + pool
		}
		at, err := time.Parse(time.RFC3339, e.At)
		graceEnd, _ := time.Parse(time.RFC3339, e.GraceEnd)
		switch left, last := at.Sub(d.Now()), admin.ExpiryOf(e.At, e.Tz); {
		case err != nil || left >= expirySoon:
		case left > 0:
			d.warn("licence", pool, fmt.Sprintf("%s end in %d days, after %s", seats, int(left.Hours()/24), last), renewLicence)
		case graceEnd.After(d.Now()):
			d.warn("licence", pool, fmt.Sprintf("%s are past their last day and work by grace until %s", seats, admin.ExpiryOf(e.GraceEnd, e.Tz)), renewLicence)
		default:
			d.Fail("licence", pool, fmt.Sprintf("the licence for %s has expired (%s)", pool, last), renewLicence)
		}
	}
}

func (d *Doctor) judgePool(p *pb.PoolStatus) {
	what := fmt.Sprintf("%s %s", p.Feature, p.Version)
	const who = "seatkeeper leases --feature %s shows who has them, seatkeeper denials who was refused"
	switch {
	case p.Uncounted:
	case p.OverUse > 0:
		d.warn("pool", what, fmt.Sprintf("%s: %d seats more are in use than are licensed", what, p.OverUse), fmt.Sprintf(who, p.Feature)+"; they stay until they are returned")
	case p.Total > 0 && p.InUse+p.Reserved+p.HeldBack >= p.Total:
		taken := fmt.Sprintf("%d in use, %d reserved", p.InUse, p.Reserved)
		if p.HeldBack > 0 {
			taken += fmt.Sprintf(", %d held back for seats of other versions", p.HeldBack)
		}
		d.warn("pool", what, fmt.Sprintf("%s: all %d seats are taken (%s, %d wait)", what, p.Total, taken, p.Queued), fmt.Sprintf(who, p.Feature))
	}
}

// judgeFile looks at a licence file as the cluster would when it is applied.
func (d *Doctor) judgeFile(ctx context.Context, name string) {
	data, err := files.ReadLimited(name, admin.MaxLicenceInput)
	if err != nil {
		d.Fail("licence/file", name, fmt.Sprintf("%s: %s", name, files.Message(err)), "name a signed licence file that this user may read")
		return
	}
	l, by, err := license.Inspect(data)
	if err != nil {
		d.Fail("licence/file", name, fmt.Sprintf("%s: %v", name, err), "ask the vendor for the file again; it must not be edited")
		return
	}
	if d.Server != nil {
		if _, err := license.Verify(data, d.Server.TrustedKeys); err != nil {
			d.Fail("licence/file", name, fmt.Sprintf("%s, signed by %s: %v", name, by, err), "add the vendor's verifier key to trusted_keys of every node, if you trust it")
			return
		}
	}
	var problem *license.Error
	ours := d.clusterAsNamed(ctx, l.Cluster)
	switch err := license.Check(l, ours, lease.CalendarOf(d.Now())); {
	case err == nil:
		d.ok("licence/file", name, "%s: licence %s of %s may be applied", name, l.ID, l.Vendor)
	case errors.As(err, &problem) && problem.Code == license.WrongCluster:
		d.Fail("licence/file", name, fmt.Sprintf("%s is bound to cluster %s, this is %s", name, l.Cluster, ours), "ask the vendor for one that names this cluster (seatkeeper license request)")
	default:
		d.Fail("licence/file", name, fmt.Sprintf("%s: %v", name, err), renewLicence)
	}
}
