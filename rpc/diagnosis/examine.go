package diagnosis

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/internal/dns"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// apiProbeBound is the timeout for probing another node's API. The timeout is short because a person is waiting for the
// result.
const apiProbeBound = 2 * time.Second

// Clock implements pb.DiagnosisServer.
func (d *Service) Clock(ctx context.Context, r *pb.ClockRequest) (*pb.ClockResponse, error) {
	if to, err := d.relayFor(ctx); err != nil {
		return nil, err
	} else if to != nil {
		return relayCall(ctx, to, r, to.Clock)
	}
	if d.node == nil {
		return nil, errNoNode
	}
	wall, mono := d.node.Clocks()
	return &pb.ClockResponse{Id: d.node.ID(), WallNs: wall.UnixNano(), MonoNs: uint64(mono)}, nil
}

// Examine implements pb.DiagnosisServer.
func (d *Service) Examine(ctx context.Context, r *pb.ExamineRequest) (*pb.ExamineResponse, error) {
	if to, err := d.relayFor(ctx); err != nil {
		return nil, err
	} else if to != nil {
		return relayCall(ctx, to, r, to.Examine)
	}
	if d.node == nil {
		return nil, errNoNode
	}
	if d.process.CheckFiles != nil {
		d.process.CheckFiles()
	}
	node := d.node
	var reading alarms.Reading
	st := node.ReadStale(func(ld *lease.Ledger) { reading = alarms.ReadFaults(ld, auth.CallerOf(ctx).Token) })
	facts := d.api.Alarms.Facts(reading)
	f := d.node.Facts()
	_, mono := d.node.Clocks()
	answer := &pb.ExamineResponse{
		Id: node.ID(), Name: node.Name(), Version: d.api.Version, ClusterId: st.ClusterID, ClusterName: f.ClusterName,
		Api:    &pb.NodeEndpoint{Bind: d.process.APIBind},
		Raft:   &pb.NodeEndpoint{Bind: f.RaftBind, Advertise: f.RaftAdvertise},
		Gossip: &pb.NodeEndpoint{Bind: f.GossipBind, Advertise: f.GossipAdvertise},
		RaftState: &pb.RaftState{
			State:         f.State,
			Term:          f.Term,
			Leader:        f.Leader,
			LastLogIndex:  f.LastLog,
			CommitIndex:   f.Commit,
			AppliedIndex:  f.Applied,
			SnapshotIndex: f.Snap,
			Heard:         f.Heard,
			LastContactMs: uint64(f.LastContact.Milliseconds()),
			TimeoutMs:     uint32(f.RaftTimeout.Milliseconds()),
		},
		Limits: processLimits(d.api.Connections), Certificates: certificatesPB(d.process.Certificates),
		GossipKeyId: f.GossipKeyID, GossipMembers: f.GossipMembers, HistoryTrouble: f.HistoryTrouble,
		ActiveAlarms: alarms.Messages(facts.List()), Faults: f.Faults, TrustedKeys: d.api.TrustedKeys(),
		UptimeMs: uint64(mono.Milliseconds()), Tls: d.api.TLS, TokensRequired: d.api.TokensRequired,
		LogVersion: st.LogVersion, LogVersionUnderstood: node.Understands(), TokensEnding: expiringTokens(facts),
	}
	answer.WantedVoters = uint32(f.WantedVoters)
	if d.process.Backups != nil {
		answer.Backups = d.process.Backups()
	}
	peers := node.Peers()
	for _, p := range peers {
		if p.ID == node.ID() {
			answer.Api.Advertise = p.APIAddress
		}
		answer.RaftState.Members = append(answer.RaftState.Members, &pb.RaftMember{Id: p.ID, Address: p.Address, Voter: p.Voter,
			ApiAddress: p.APIAddress, Health: p.Health, MatchIndex: f.Match[p.ID], TieBreaker: p.TieBreaker,
			StalledMs: uint64(f.Stalled[p.ID].Milliseconds()), Receiving: f.Receiving[p.ID]})
	}
	if r.GetProbe() {
		d.probe(ctx, peers, answer)
	}
	return answer, nil
}

// probe tests the other members' ports, the local disk and the identity provider concurrently. Each test has a separate
// timeout.
func (d *Service) probe(ctx context.Context, peers []cluster.Peer, answer *pb.ExamineResponse) {
	var wg sync.WaitGroup
	var reached []transport.Reached
	wg.Go(func() { reached = d.node.Reach(ctx) })
	wg.Go(func() { answer.Disk = diskPB(d.node.TryDisk(ctx)) })
	if probe := d.process.ProbeProvider; probe != nil {
		wg.Go(func() { answer.IdentityProvider = probe(ctx) })
	}
	apis := make([]*pb.PeerProbe, len(peers))
	for i, p := range peers {
		if p.ID != d.node.ID() && p.APIAddress != "" {
			wg.Go(func() { apis[i] = d.tryAPI(ctx, p) })
		}
	}
	wg.Wait()
	for _, p := range apis {
		if p != nil {
			answer.Probes = append(answer.Probes, p)
		}
	}
	for _, r := range reached {
		p := &pb.PeerProbe{
			Id:                r.ID,
			Address:           r.Address,
			Port:              r.Port,
			TookUs:            uint64(r.Took.Microseconds()),
			Resolved:          r.Resolved,
			DropsLargePackets: r.DropsLargePackets,
		}
		if r.Err != nil {
			p.Error = r.Err.Error()
		}
		answer.Probes = append(answer.Probes, p)
	}
}

// tryAPI connects to another node's API in the same way as a forwarded call, and asks for the node's identity.
func (d *Service) tryAPI(ctx context.Context, p cluster.Peer) *pb.PeerProbe {
	out := auth.HopMetadata(ctx)
	ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(ctx, out), apiProbeBound)
	defer cancel()
	probe := &pb.PeerProbe{Id: p.ID, Address: p.APIAddress, Port: "api"}
	start := time.Now()
	err := func() error {
		host, _, err := net.SplitHostPort(p.APIAddress)
		if err != nil {
			return err
		}
		if net.ParseIP(host) == nil {
			if probe.Resolved, err = dns.Lookup(ctx, host); err != nil {
				return err
			}
		}
		conn, err := d.api.Dial(ctx, p.APIAddress) // unlike gRPC, a direct dial reports why it failed
		if err != nil {
			return err
		}
		_ = conn.Close()
		cc, err := d.api.Peer(p.APIAddress)
		if err != nil {
			return err
		}
		st, err := pb.NewClusterClient(cc).Status(ctx, &pb.StatusRequest{Stale: true})
		if err != nil {
			return err
		}
		probe.ClusterId = st.GetClusterId()
		if len(st.GetNodes()) > 0 {
			probe.AnsweredId = st.GetNodes()[0].GetId()
		}
		return nil
	}()
	if err != nil {
		probe.Error = err.Error()
	}
	probe.TookUs = uint64(time.Since(start).Microseconds())
	return probe
}

func diskPB(d cluster.DiskTried) *pb.DiskProbe {
	p := &pb.DiskProbe{Dir: d.Dir, FreeBytes: d.Free, TotalBytes: d.Total, Fsyncs: uint32(len(d.Syncs)), NearlyFull: &d.NearlyFull}
	if n := len(d.Syncs); n > 0 {
		p.FsyncMedianUs = uint64(d.Syncs[n/2].Microseconds())
		p.FsyncMaxUs = uint64(slices.Max(d.Syncs).Microseconds())
	}
	if d.Err != nil {
		p.Error = d.Err.Error()
	}
	return p
}

// SpareFiles is how many file descriptors a node needs in addition to those for client connections. The node uses them for
// its data files and its connections to peers.
const SpareFiles = 500

func processLimits(connections int) *pb.ProcessLimits {
	l := &pb.ProcessLimits{Connections: uint32(connections), Cpus: uint32(runtime.GOMAXPROCS(0))}
	l.OpenFiles, l.OpenFilesMax = OpenFileLimits()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	l.MemoryBytes = m.Sys
	return l
}

func certificatesPB(read func() map[string][]*x509.Certificate) (list []*pb.Certificate) {
	if read == nil {
		return nil
	}
	byUse := read()
	for _, use := range []string{"node", "api", "ca"} {
		for _, c := range byUse[use] {
			sum := sha256.Sum256(c.Raw)
			names := slices.Clone(c.DNSNames)
			for _, ip := range c.IPAddresses {
				names = append(names, ip.String())
			}
			list = append(list, &pb.Certificate{Use: use, Subject: c.Subject.String(), Issuer: c.Issuer.String(), Names: names,
				NotBefore: c.NotBefore.Format(time.RFC3339), NotAfter: c.NotAfter.Format(time.RFC3339), Fingerprint: hex.EncodeToString(sum[:])})
		}
	}
	return list
}

// maxExpiringTokens keeps the list of expiring access tokens readable.
const maxExpiringTokens = 20

// expiringTokens lists the access tokens that raise an alarm.
func expiringTokens(facts *alarms.Facts) (list []*pb.TokenEnd) {
	near := slices.DeleteFunc(slices.Clone(facts.Tokens), func(x access.Token) bool { return !alarms.TokenNeedsAttention(&x, facts.Today) })
	slices.SortFunc(near, func(a, b access.Token) int { return cmp.Compare(a.Expires, b.Expires) })
	for _, x := range near[:min(len(near), maxExpiringTokens)] {
		list = append(list, &pb.TokenEnd{Id: x.ID, Role: x.Role.String(), Expires: x.Expires.Time().Format(time.RFC3339)})
	}
	return list
}
