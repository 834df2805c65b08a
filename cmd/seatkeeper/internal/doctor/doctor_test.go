package doctor_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	"github.com/seatkeeper/seatkeeper/internal/porttest"
	"github.com/seatkeeper/seatkeeper/internal/private"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func writeYAML(t *testing.T, file string, v any) {
	t.Helper()
	text, err := yaml.Marshal(v)
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestDoctorFindsNothingWrongWithAHealthyCluster(t *testing.T) {
	t.Parallel()
	w := newDoctorWorld(t)
	// Only 9% of the disk is free, but 93 GiB is plenty of space.
	w.nodes[2].response.Disk = &pb.DiskProbe{Dir: "/d", FreeBytes: 93 << 30, TotalBytes: 1000 << 30, NearlyFull: proto.Bool(false)}
	for _, n := range w.nodes {
		// Doctor must accept a gap in the usage history that all nodes have, which is normal after a restore into a new cluster.
		n.response.HistoryTrouble = "it has a gap"
	}
	renewed := &pb.PoolStatus{Feature: "mesh", Version: "1", Total: 1, Free: proto.Int32(1), Expiry: time.Now().Add(time.Hour).Format(time.RFC3339)}
	w.pools = append(w.pools, renewed)
	w.nodes[1].stalled.Store(true)
	code, r := w.examine(nil)
	if code != 0 || r.Failed != 0 || r.Warnings != 0 || r.Reached != 3 {
		t.Errorf("exit code %d\n%s", code, r)
	}
	for _, want := range []string{"node-1-00000001 is the leader; all voters (3) are reachable", "node-2 reaches node-3: API, gossip (TCP), gossip (UDP), Raft", "node-3 is a follower with a replication lag of 0"} {
		if !strings.Contains(r.String(), want) {
			t.Errorf("%q is missing in\n%s", want, r)
		}
	}
}

// plantedFault is a fault to inject into a healthy cluster, and the finding that doctor must report for it.
type plantedFault struct {
	name          string
	plant         func(w *doctorWorld)
	level, check  string
	what, do      string // substrings of the finding's description and of its remedy
	code          int
	reportedFirst bool   // the finding must be the first one in the report
	mustNotFail   string // a check that must not fail, because its advice would be misleading
}

var plantedFaults = []plantedFault{
	// Connectivity faults, tested with real sockets.
	{name: "closed port", plant: func(w *doctorWorld) { w.nodes[2].closed = true },
		level: doctor.LevelFail, check: "api", what: "connection refused", do: "seatkeeper doctor --config FILE", code: 1},
	{name: "name that does not resolve", plant: func(w *doctorWorld) { w.env["SEATKEEPER_ADDR"] = "no-such-host.invalid," + w.nodes[0].address },
		level: doctor.LevelFail, check: "name", what: "the name no-such-host.invalid does not resolve on this host", do: onSystem("DNS or /etc/hosts", "DNS or the hosts file"), code: 1},
	{name: "node that accepts connections but never responds", plant: func(w *doctorWorld) { w.nodes[1].silent = true },
		level: doctor.LevelFail, check: "api", what: "does not respond", do: "restart", code: 1},
	{name: "another service on the API port", plant: func(w *doctorWorld) { w.nodes[1].otherService = true },
		level: doctor.LevelFail, check: "api", what: "not a Seatkeeper node", do: "7800", code: 1},
	{name: "all nodes down", plant: func(w *doctorWorld) {
		for _, n := range w.nodes {
			n.closed = true
		}
	}, level: doctor.LevelFail, check: "api", what: "nothing is listening", do: onSystem("systemctl status", "check the service"), code: cli.ExitUnreachable},
	{name: "invalid address", plant: func(w *doctorWorld) { w.env["SEATKEEPER_ADDR"] = "ftp://x," + w.nodes[0].address },
		level: doctor.LevelFail, check: "address", what: "ftp://x", do: "host:port", code: 1},
	{name: "API port unreachable but Raft port reachable", plant: func(w *doctorWorld) { w.nodes[2].closed = true },
		level: doctor.LevelFail, check: "api", what: "the other nodes can reach its Raft port", do: "api.bind", code: 1},

	// TLS faults, tested with real certificates.
	{name: "wrong DNS name", plant: func(w *doctorWorld) { w.enableTLS(w.certForNames("other.example.com")) },
		level: doctor.LevelFail, check: "tls/name", what: "is not valid for 127.0.0.1; its names are: other.example.com", do: "--host 127.0.0.1", code: 1},
	{name: "expired certificate", plant: func(w *doctorWorld) {
		pair, _, _ := w.cert(w.ca, w.caKey, certs.Kind{Name: "late"}, time.Hour, time.Now().Add(-48*time.Hour))
		w.enableTLS(pair)
	}, level: doctor.LevelFail, check: "tls/dates", what: "expired on", do: "tls cert renew", code: 1},
	{name: "certificate that is about to expire", plant: func(w *doctorWorld) {
		pair, _, _ := w.cert(w.ca, w.caKey, certs.Kind{Name: "soon"}, 90*24*time.Hour+time.Minute, time.Now().Add(-80*24*time.Hour))
		w.enableTLS(pair)
	}, level: doctor.LevelWarn, check: "tls/dates", what: "expires in 10 days", do: "tls cert renew"},
	{name: "certificate that is not valid yet", plant: func(w *doctorWorld) {
		pair, _, _ := w.cert(w.ca, w.caKey, certs.Kind{Name: "early"}, 9000*time.Hour, time.Now().Add(48*time.Hour))
		w.enableTLS(pair)
	}, level: doctor.LevelFail, check: "tls/dates", what: "not valid before", do: "clock of this machine"},
	{name: "certificate of another CA", plant: func(w *doctorWorld) {
		_, ca, key := newDoctorCA(w.t, w.dir, "other")
		pair, _, _ := w.cert(ca, key, certs.Kind{Name: "stranger"}, 9000*time.Hour, time.Now())
		w.enableTLS(pair)
	}, level: doctor.LevelFail, check: "tls/chain", what: `signed by "Test other"`, do: "SEATKEEPER_CACERT", code: 1},
	{name: "plain text to a TLS port", plant: func(w *doctorWorld) {
		pair, _, _ := w.cert(w.ca, w.caKey, certs.Kind{Name: "good"}, 9000*time.Hour, time.Now())
		w.enableTLS(pair)
		delete(w.env, "SEATKEEPER_CACERT")
		w.env["SEATKEEPER_ADDR"] = w.nodes[0].address
	}, level: doctor.LevelFail, check: "tls", what: "requires TLS, but was contacted without it", do: "add https://", code: cli.ExitUnreachable},
	{name: "TLS to a plain port", plant: func(w *doctorWorld) { w.env["SEATKEEPER_ADDR"] = "https://" + w.nodes[0].address },
		level: doctor.LevelFail, check: "tls", what: "does not use TLS", do: "write http://", code: cli.ExitUnreachable},
	{name: "client certificate missing", plant: func(w *doctorWorld) {
		pair, _, _ := w.cert(w.ca, w.caKey, certs.Kind{Name: "good"}, 9000*time.Hour, time.Now())
		w.enableTLS(pair)
		roots := x509.NewCertPool()
		roots.AddCert(w.ca)
		for _, n := range w.nodes {
			n.tls.ClientAuth, n.tls.ClientCAs = tls.RequireAndVerifyClientCert, roots
		}
	}, level: doctor.LevelFail, check: "tls/client", what: "requires a client certificate", do: "SEATKEEPER_CLIENT_CERT", code: cli.ExitUnreachable},

	{name: "failed TLS handshake", plant: func(w *doctorWorld) {
		w.enableTLS(tls.Certificate{})
		for _, n := range w.nodes {
			n.tls = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, errors.New("none") }}
		}
	}, level: doctor.LevelFail, check: "tls", what: "TLS handshake with", do: "doctor --config FILE", code: cli.ExitUnreachable},
	{name: "missing CA file on the client", plant: func(w *doctorWorld) {
		pair, _, _ := w.cert(w.ca, w.caKey, certs.Kind{Name: "good"}, 9000*time.Hour, time.Now())
		w.enableTLS(pair)
		w.env["SEATKEEPER_CACERT"] = filepath.Join(w.dir, "nosuch.pem")
	}, level: doctor.LevelFail, check: "tls/client", what: "nosuch.pem", do: "SEATKEEPER_CACERT", code: cli.ExitUnreachable},

	{name: "missed heartbeats attributed to a mirror instead of its users", plant: func(w *doctorWorld) {
		for _, user := range []string{"ann", "bob"} {
			w.usage = append(w.usage, &pb.UsageRecord{SessionId: user, User: user, Project: "mirror:old", Reason: "missed_heartbeat"})
		}
	}, level: doctor.LevelWarn, check: "clients", what: "mirror:old (2)", do: "lose the network"},
	{name: "a laptop that sleeps", plant: func(w *doctorWorld) {
		for _, night := range []string{"1", "2", "3"} {
			w.usage = append(w.usage, &pb.UsageRecord{SessionId: night, User: "ann", Host: "laptop", Reason: "missed_heartbeat"})
		}
	}, level: doctor.LevelOK, check: "clients", what: "ann@laptop (3)"},
	{name: "usage that cannot be read", plant: func(w *doctorWorld) {
		w.usageError = clitest.ProblemError(codes.Internal, "internal", "input/output error")
	},
		level: doctor.LevelWarn, check: "clients", what: "input/output error", do: "seatkeeper usage"},

	// Authentication and authorization faults.
	{name: "token missing", plant: func(w *doctorWorld) {
		for _, n := range w.nodes {
			n.examineErr = clitest.ProblemError(codes.Unauthenticated, "unauthenticated", `this cluster requires an access token; send it as "Authorization: Bearer TOKEN"`)
		}
	}, level: doctor.LevelFail, check: "token", what: "requires an access token", do: "SEATKEEPER_TOKEN", code: 1},
	{name: "token with an insufficient role", plant: func(w *doctorWorld) {
		w.nodes[0].examineErr = clitest.ProblemError(codes.PermissionDenied, "forbidden", "a token with the role viewer may not do this")
	}, level: doctor.LevelFail, check: "token", what: "role viewer", do: "role operator", code: 1},

	// Faults in cluster membership and replication.
	{name: "no quorum", plant: func(w *doctorWorld) {
		w.nodes[1].closed, w.nodes[2].closed, w.leaderless = true, true, true
		w.nodes[0].response.RaftState.State, w.nodes[0].response.RaftState.Leader = "candidate", ""
		for _, p := range w.nodes[0].response.Probes {
			p.Error = "connection refused"
		}
	}, level: doctor.LevelFail, check: "quorum", what: "no leader: 1 of 3 voters reachable, but a quorum is 2", do: "start the missing nodes", code: 1},
	{name: "a node that is down", plant: func(w *doctorWorld) {
		w.nodes[2].closed = true
		for _, from := range []int{0, 1} {
			for port := range doctor.PortNames {
				w.probe(from, 2, port).Error = "connection refused"
			}
		}
	}, level: doctor.LevelFail, check: "reach", what: "node-3-00000003 is unreachable from all other nodes on all ports", do: "start the node", code: 1},
	{name: "new node that went down before it became a member", plant: func(w *doctorWorld) {
		w.nodes[0].response.Probes = append(w.nodes[0].response.Probes, &pb.PeerProbe{Id: "node-9-00000009", Port: "raft", Address: "10.0.0.9:7801", Error: "connection refused"})
	}, level: doctor.LevelFail, check: "reach", what: "node-9-00000009 is unreachable from all other nodes on all ports", do: "start the node", code: 1},
	{name: "voter that is unreachable from this host", plant: func(w *doctorWorld) { w.nodes[2].closed = true },
		level: doctor.LevelWarn, check: "quorum", what: "is the leader, but not all 3 voters are reachable from this host; unreachable: node-3-00000003", do: "the cluster needs 2 of 3", code: 1},
	{name: "one direction blocked", plant: func(w *doctorWorld) { w.probe(1, 0, "raft").Error = "i/o timeout" },
		level: doctor.LevelFail, check: "reach/raft", what: "node-2 cannot reach node-1 at Raft", do: "one direction is blocked; allow connections from node-2", code: 1},
	{name: "node whose Raft address has changed", plant: func(w *doctorWorld) {
		w.nodes[0].response.Raft, w.probe(1, 0, "raft").Error = &pb.NodeEndpoint{Advertise: "10.0.0.7:7801"}, "i/o timeout"
	}, level: doctor.LevelFail, check: "reach/moved", what: "node-1 is now at 10.0.0.7:7801, but node-2 still tries to reach it at 127.", do: "join", mustNotFail: "reach/raft"},
	{name: "gossip sent to a node's former IP address", plant: func(w *doctorWorld) {
		for _, port := range []string{"gossip_tcp", "gossip_udp"} {
			w.probe(1, 0, port).Address, w.probe(1, 0, port).Error = "10.0.0.7:7802", "i/o timeout"
		}
	}, level: doctor.LevelFail, check: "reach/moved", what: "node-1 is now at 127.0.0.1, but node-2 still tries to reach it at 10.0.0.7:7802", do: "restart it", mustNotFail: "reach/gossip_tcp"},
	{name: "MTU black hole", plant: func(w *doctorWorld) {
		w.probe(1, 0, "raft").DropsLargePackets, w.probe(0, 1, "raft").Error = true, "i/o timeout"
	},
		level: doctor.LevelFail, check: "reach/mtu", what: "small packets from node-2 reach node-1", do: "the same MTU", mustNotFail: "reach/raft"},
	{name: "cloned machine with a duplicate node ID", plant: func(w *doctorWorld) {
		w.nodes[2].response.Id, w.nodes[2].response.Raft = w.nodes[1].response.Id, &pb.NodeEndpoint{Advertise: "10.0.0.7:7801"}
	}, level: doctor.LevelFail, check: "cluster/name", what: "two nodes have the ID node-2-00000002", do: "stop the clone"},
	{name: "gossip by UDP blocked", plant: func(w *doctorWorld) { w.probe(1, 0, "gossip_udp").Error = "no answer by UDP" },
		level: doctor.LevelFail, check: "reach/gossip_udp", what: "node-2 cannot reach node-1", do: "UDP as well as TCP", code: 1},
	{name: "round-trip time above the Raft timeout", plant: func(w *doctorWorld) {
		for port := range doctor.PortNames {
			w.probe(1, 0, port).TookUs = 300_000
		}
		w.nodes[1].response.RaftState.TimeoutMs = 200
	}, level: doctor.LevelFail, check: "reach/distance", what: "the round-trip time from node-2 to node-1 is 300ms", do: "less than raft.timeout (200ms); reduce the latency, or raise raft.timeout", code: 1},
	{name: "node with a shorter Raft timeout", plant: func(w *doctorWorld) {
		w.nodes[1].response.RaftState.TimeoutMs = 200
	}, level: doctor.LevelWarn, check: "raft/timeout", what: "1s on node-1, node-3; 200ms on node-2", do: "same raft.timeout"},
	{name: "a short Raft timeout on all nodes", plant: func(w *doctorWorld) {
		for _, n := range w.nodes {
			n.response.RaftState.TimeoutMs = 200
		}
	}, level: doctor.LevelWarn, check: "raft/timeout", what: "200ms on node-1, node-2, node-3", do: "remove raft.timeout"},
	{name: "no leader because of slow disks", plant: func(w *doctorWorld) {
		w.leaderless = true
		for _, n := range w.nodes {
			n.response.RaftState.State, n.response.RaftState.Leader = "candidate", ""
			n.response.Disk.FsyncMedianUs = 110_000
		}
	}, level: doctor.LevelFail, check: "quorum", what: "the probable cause is slow disks on node-1, node-2, node-3", do: "make the disks faster", code: 1},
	{name: "no leader although all voters are reachable", plant: func(w *doctorWorld) {
		w.leaderless = true
		for _, n := range w.nodes {
			n.response.RaftState.State, n.response.RaftState.Leader = "candidate", ""
		}
	}, level: doctor.LevelFail, check: "quorum", what: "no leader, although all voters (3) are reachable", do: "the other findings", code: 1},
	{name: "lagging follower", plant: func(w *doctorWorld) { w.nodes[0].response.RaftState.CommitIndex = 100 + doctor.LagWarn + 1 },
		level: doctor.LevelWarn, check: "lag", what: "node-2 is 5001 entries behind", do: "disk and its network connection"},
	{name: "follower that lags far behind", plant: func(w *doctorWorld) { w.nodes[0].response.RaftState.CommitIndex = 100 + doctor.LagFail + 1 },
		level: doctor.LevelFail, check: "lag", what: "entries behind", do: "restart", code: 1},
	{name: "follower without contact to the leader", plant: func(w *doctorWorld) { w.nodes[2].response.RaftState.LastContactMs = 9000 },
		level: doctor.LevelWarn, check: "lag", what: "node-3 has not heard from the leader for 9s", do: "Raft port"},
	{name: "voter that does not advance", plant: func(w *doctorWorld) { w.nodes[0].response.RaftState.Members[2].StalledMs = 80_000 },
		level: doctor.LevelWarn, check: "lag/stalled", what: "node-3 has not advanced for 1m20s", do: "Raft port"},
	{name: "follower that is receiving a snapshot", plant: func(w *doctorWorld) {
		w.nodes[0].response.RaftState.Members[2].Receiving, w.nodes[2].response.RaftState.LastContactMs = true, 60_000
	}, level: doctor.LevelWarn, check: "lag", what: "is catching up", do: "wait"},
	{name: "tie-breaker as the leader", plant: func(w *doctorWorld) { w.nodes[0].response.RaftState.Members[0].TieBreaker = true },
		level: doctor.LevelWarn, check: "raft/tie-breaker", what: "node-1 is a tie-breaker, but it is the leader", do: "has caught up"},
	{name: "only tie-breakers", plant: func(w *doctorWorld) {
		for _, m := range w.nodes[0].response.RaftState.Members {
			m.TieBreaker = true
		}
	}, level: doctor.LevelWarn, check: "raft/tie-breaker", what: "all voters are tie-breakers", do: "remove raft.tie_breaker"},
	{name: "wrong cluster at an address", plant: func(w *doctorWorld) { w.nodes[2].response.ClusterId = "c9" },
		level: doctor.LevelFail, check: "cluster", what: "belongs to cluster c9, but the others belong to c1", do: "--addr", code: 1},
	{name: "another node at a node's API address", plant: func(w *doctorWorld) { w.probe(0, 1, "api").AnsweredId = "node-7-00000007" },
		level: doctor.LevelFail, check: "cluster", what: "found node-7-00000007", do: "api.advertise", code: 1},
	{name: "node that has not joined a cluster", plant: func(w *doctorWorld) {
		w.nodes[2].response.RaftState.Members, w.nodes[2].response.ClusterId, w.nodes[2].response.GossipMembers = nil, "", []string{"node-3-00000003"}
	}, level: doctor.LevelFail, check: "quorum", what: "node-3 has not joined a cluster yet", do: "gossip.key", code: 1},
	{name: "node that cannot join because its Raft port is blocked", plant: func(w *doctorWorld) {
		w.nodes[2].response.RaftState.Members, w.nodes[2].response.ClusterId = nil, ""
		w.probe(0, 2, "raft").Error, w.probe(1, 2, "raft").Error = "connection refused", "connection refused"
		w.probe(0, 2, "api").ClusterId, w.probe(1, 2, "api").ClusterId = "", ""
	}, level: doctor.LevelFail, check: "quorum", what: "node-3 has not joined a cluster yet", do: "node-1 cannot reach this node's Raft address 127.", code: 1, mustNotFail: "cluster"},
	{name: "wrong gossip key", plant: func(w *doctorWorld) { w.nodes[2].response.GossipKeyId = "ffff" },
		level: doctor.LevelFail, check: "gossip/key", what: "aa11 on node-1, node-2; ffff on node-3", do: "same gossip.key", code: 1},
	{name: "versions that differ", plant: func(w *doctorWorld) { w.nodes[2].response.Version = "v0" },
		level: doctor.LevelWarn, check: "version", what: "v0 on node-3; v1 on node-1, node-2", do: "finish the upgrade"},
	{name: "node of an older build", plant: func(w *doctorWorld) {
		for i, n := range w.nodes {
			n.response.LogVersion, n.response.LogVersionUnderstood = 3, uint32(4-i/2)
		}
	}, level: doctor.LevelWarn, check: "version/log", what: "node-3 supports log version 3, but other nodes support 4; the cluster stays at version 3", do: "operator upgrade"},
	{name: "log version upgrade blocked by a stopped node", plant: func(w *doctorWorld) {
		for _, n := range w.nodes {
			n.response.LogVersion, n.response.LogVersionUnderstood = 3, 4
		}
		w.nodes[2].closed = true
	}, level: doctor.LevelWarn, check: "version/log", what: "the log stays at version 3 although all reachable nodes support 4; the cluster is waiting for node-3", do: "start the node", code: 1},
	{name: "token that expires soon", plant: func(w *doctorWorld) { w.addExpiringToken(100 * time.Hour) },
		level: doctor.LevelWarn, check: "token/dates", what: "an access token expires within 5 days: ab12 (role client", do: "token list"},
	{name: "expired token", plant: func(w *doctorWorld) { w.addExpiringToken(-time.Hour) },
		level: doctor.LevelWarn, check: "token/dates", what: "has expired, so its requests are rejected: ab12 (role client", do: "token revoke"},
	{name: "one voter among three", plant: func(w *doctorWorld) {
		for _, n := range w.nodes {
			n.response.RaftState.Members[1].Voter, n.response.RaftState.Members[2].Voter = false, false
		}
	}, level: doctor.LevelWarn, check: "quorum", what: "only one of 3 members is a voter", do: "autopilot state"},
	{name: "even number of voters", plant: func(w *doctorWorld) {
		for _, n := range w.nodes {
			n.response.RaftState.Members[2].Voter = false
		}
	}, level: doctor.LevelWarn, check: "quorum", what: "2 voters tolerate no more node failures (0) than 1 would", do: "three or five"},

	{name: "unreachable join address", plant: func(w *doctorWorld) {
		for _, n := range w.nodes {
			n.response.Probes = append(n.response.Probes, &pb.PeerProbe{Address: "10.0.0.9:7802", Port: "gossip_tcp", Error: "no route to host"})
		}
	}, level: doctor.LevelWarn, check: "reach/join", what: "no node is reachable at the join address 10.0.0.9:7802", do: "from join"},

	// Faults on the nodes' hosts: clocks, disks, limits and alarms.
	{name: "clock off by minutes", plant: func(w *doctorWorld) { w.nodes[1].clockOffset = 3 * time.Minute },
		level: doctor.LevelFail, check: "clock", what: "node-2 is 3m0", do: onSystem("chronyc", "NTP"), code: 1},
	{name: "clock off by seconds", plant: func(w *doctorWorld) { w.nodes[1].clockOffset = -20 * time.Second },
		level: doctor.LevelWarn, check: "clock", what: "behind", do: onSystem("chronyc", "NTP")},
	{name: "clock off on the local host", plant: func(w *doctorWorld) {
		for _, n := range w.nodes {
			n.clockOffset = time.Hour
		}
	}, level: doctor.LevelWarn, check: "clock", what: "the clock of this machine is 1h0m0", do: onSystem("chronyc", "w32tm")},
	{name: "clock that runs fast", plant: func(w *doctorWorld) { w.nodes[1].clockRate = 1.4 },
		level: doctor.LevelFail, check: "clock/rate", what: "as fast on node-2", do: "transfer-leader", code: 1},
	{name: "slow disk", plant: func(w *doctorWorld) { w.nodes[0].response.Disk.FsyncMedianUs = 60_000 },
		level: doctor.LevelWarn, check: "disk/sync", what: "node-1: fsync latency is 60ms", do: "SSD"},
	{name: "disk too slow for a leader", plant: func(w *doctorWorld) { w.nodes[0].response.Disk.FsyncMedianUs = 600_000 },
		level: doctor.LevelFail, check: "disk/sync", what: "lose its leadership", do: "SSD", code: 1},
	{name: "full disk", plant: func(w *doctorWorld) {
		w.nodes[1].response.Disk.FreeBytes, w.nodes[1].response.Disk.NearlyFull = 3<<30, proto.Bool(true)
	},
		level: doctor.LevelFail, check: "disk/space", what: "3.0 GiB free of 100 GiB (3 %)", do: "free space", code: 1},
	{name: "disk full to the last byte", plant: func(w *doctorWorld) {
		w.nodes[1].response.Disk.NearlyFull = proto.Bool(true)
		w.nodes[1].response.Disk.FreeBytes, w.nodes[1].response.Disk.Error = 0, "write /d/disk.probe: no space left on device"
	}, level: doctor.LevelFail, check: "disk/space", what: "0 B free of 100 GiB (0 %)", do: "free space", code: 1, reportedFirst: true},
	{name: "disk without inodes", plant: func(w *doctorWorld) { w.nodes[1].response.Disk.Error = "open /d/disk.probe: no space left on device" },
		level: doctor.LevelFail, check: "disk/space", what: "cannot create files", do: "df -i", code: 1},
	{name: "disk below the configured free space threshold", plant: func(w *doctorWorld) {
		w.nodes[1].response.Disk.FreeBytes, w.nodes[1].response.Disk.NearlyFull = 20<<30, proto.Bool(true)
	}, level: doctor.LevelFail, check: "disk/space", what: "20 GiB free of 100 GiB (20 %)", do: "free space", code: 1},
	{name: "disk that is filling up", plant: func(w *doctorWorld) {
		w.nodes[1].response.Disk.FreeBytes, w.nodes[1].response.Disk.NearlyFull = 7<<30, proto.Bool(false)
		filling := w.nodes[1].response
		filling.Faults = map[string]string{"disk_filling": "/d has 7168 MiB free of 102400 MiB"}
		w.nodes[1].raised = []lease.Alarm{{Kind: "disk_filling", Subject: filling.Id, Text: "its disk is filling up"}}
	}, level: doctor.LevelWarn, check: "disk/space", what: "7168 MiB free of 102400 MiB", do: "free space"},
	{name: "disk that hangs", plant: func(w *doctorWorld) {
		w.nodes[1].response.Disk.Error = "the disk did not respond within 3s and may be hung"
	},
		level: doctor.LevelFail, check: "disk", what: "may be hung", do: "dmesg", code: 1},
	{name: "low open file limit", plant: func(w *doctorWorld) { w.nodes[1].response.Limits.OpenFiles = 1024 },
		level: doctor.LevelWarn, check: "limits", what: "node-2 can open 1024 files", do: "LimitNOFILE"},
	{name: "low open file limit that reduces the connection limit",
		plant: func(w *doctorWorld) {
			w.nodes[1].response.Limits = &pb.ProcessLimits{OpenFiles: 1024, Connections: 524}
		},
		level: doctor.LevelWarn, check: "limits", what: "limits it to 524 connections", do: "LimitNOFILE"},
	{name: "alarm", plant: func(w *doctorWorld) {
		w.nodes[1].raised = []lease.Alarm{{Kind: "of_a_later_release", Text: "the calendar jumped"}}
	},
		level: doctor.LevelWarn, check: "alarm", what: "the calendar jumped", do: "docs/reference/alarms.md"},
	{name: "history with a gap", plant: func(w *doctorWorld) { w.nodes[1].response.HistoryTrouble = "it has a gap" },
		level: doctor.LevelWarn, check: "history", what: "on node-2 is incomplete", do: "another node"},
	{name: "no gossip received from a peer", plant: func(w *doctorWorld) { w.nodes[1].response.RaftState.Members[2].Health = "failed" },
		level: doctor.LevelWarn, check: "gossip", what: "node-2 receives no gossip from node-3", do: "gossip port"},

	// License faults.
	{name: "expired license", plant: func(w *doctorWorld) { w.pools[0].Ends = []*pb.PoolEnd{{Seats: 5, At: "2020-01-02T00:00:00Z"}} },
		level: doctor.LevelFail, check: "licence", what: "has expired (last valid day 2020-01-01): 5 of 5 seats of cad 1", do: "--replace", code: 1},
	{name: "expired license with a time zone", plant: func(w *doctorWorld) {
		w.pools[0].Ends = []*pb.PoolEnd{{Seats: 5, At: "2020-01-02T08:00:00Z", Tz: "-08:00"}}
	},
		level: doctor.LevelFail, check: "licence", what: "has expired (last valid day 2020-01-01): 5 of 5 seats of cad 1", do: "--replace", code: 1},
	{name: "seats that expire soon", plant: func(w *doctorWorld) {
		w.pools[0].Ends = []*pb.PoolEnd{{Seats: 2, At: time.Now().Add(100 * time.Hour).Format(time.RFC3339)}}
	}, level: doctor.LevelWarn, check: "licence", what: "expires within 5 days", do: "--replace"},
	{name: "license in its grace period", plant: func(w *doctorWorld) {
		w.pools[0].Ends = []*pb.PoolEnd{{Seats: 5, At: "2020-01-02T00:00:00Z", GraceEnd: "2090-01-02T00:00:00Z"}}
		w.nodes[0].raised = []lease.Alarm{{Kind: "grace", Subject: "default/cad", Tenant: "default", Feature: "cad", Text: "its grace days last until 2090-01-02"}}
	}, level: doctor.LevelWarn, check: "licence", what: "grace days last until 2090-01-02", do: "--replace"},
	{name: "license that is not valid yet", plant: func(w *doctorWorld) {
		w.licenses[0].Features[0].State, w.licenses[0].Features[0].Start = "not_started", "2090-01-02T00:00:00Z"
		w.pools[0].Total = 0
	}, level: doctor.LevelWarn, check: "licence", what: "is not valid until 2090-01-02", do: "wait"},
	{name: "installed license for another cluster", plant: func(w *doctorWorld) { w.licenses[0].Cluster = "c7" },
		level: doctor.LevelFail, check: "licence", what: "bound to cluster c7, but this is cluster c1", do: "a license for this cluster", code: 1},
	{name: "license file for another cluster", plant: func(w *doctorWorld) { w.args = []string{signedLicense(w, "cluster: any", "cluster: c7")} },
		level: doctor.LevelFail, check: "licence/file", what: "bound to cluster c7, but this is cluster c1", do: "a license for this cluster", code: 1},
	{name: "license file that was edited", plant: func(w *doctorWorld) {
		file := signedLicense(w, "", "")
		data, _ := os.ReadFile(file)
		if err := os.WriteFile(file, []byte("x"+string(data[:len(data)/2])), 0o600); err != nil {
			w.t.Fatal(err)
		}
		w.args = []string{file}
	}, level: doctor.LevelFail, check: "licence/file", what: "floating.lic", do: "must not be edited", code: 1},
	{name: "missing license file", plant: func(w *doctorWorld) { w.args = []string{filepath.Join(w.dir, "nosuch.lic")} },
		level: doctor.LevelFail, check: "licence/file", what: "nosuch.lic", do: "can read", code: 1},
	{name: "license file with a past expiry date", plant: func(w *doctorWorld) { w.args = []string{signedLicense(w, "expiry: never", "expiry: 2020-01-02")} },
		level: doctor.LevelFail, check: "licence/file", what: "floating.lic", do: "ask the vendor for a new license", code: 1},
	{name: "license file from an untrusted vendor", plant: func(w *doctorWorld) {
		w.args = []string{signedLicense(w, "", "")}
		w.trusted = nil
	}, level: doctor.LevelFail, check: "licence/file", what: "signed by acme", do: "license trust", code: 1},
	{name: "licenses that cannot be listed without a leader", plant: func(w *doctorWorld) { w.leaderless = true },
		level: doctor.LevelWarn, check: "licence", what: "cannot read the licenses", do: "a leader first"},
	{name: "no license", plant: func(w *doctorWorld) { w.licenses = nil },
		level: doctor.LevelWarn, check: "licence", what: "has no license", do: "license apply"},
	{name: "all seats in use", plant: func(w *doctorWorld) { w.pools[0].InUse, w.pools[0].Queued = 5, 2 },
		level: doctor.LevelWarn, check: "pool", what: "has no free seat: 5 of 5 in use, 0 reserved, 2 waiting", do: "seatkeeper leases --feature cad"},

	{name: "more seats in use than licensed", plant: func(w *doctorWorld) {
		w.nodes[0].raised = []lease.Alarm{{Kind: "over_use", Subject: "default/cad", Tenant: "default", Feature: "cad", Text: "2 seats in use beyond what is licensed"}}
	}, level: doctor.LevelWarn, check: "pool", what: "2 seats in use beyond", do: "revoke their leases"},

	// Faults in the config and files of the host on which doctor runs.
	{name: "bound to loopback only", plant: func(w *doctorWorld) {
		w.nodes[1].closed = true
		w.args = []string{"--config", w.config(func(c *config.Config) { c.BootstrapExpect, c.Join = 3, []string{"10.9.9.9:7802"} })}
	}, level: doctor.LevelFail, check: "bind", what: "bound to loopback only: node-1", do: "api.bind: 0.0.0.0:7800", code: 1, reportedFirst: true},
	{name: "bad config", plant: func(w *doctorWorld) {
		file := filepath.Join(w.dir, "bad.yaml")
		if err := os.WriteFile(file, []byte("name: node-1\nbootstrap_expct: 3\n"), 0o600); err != nil {
			w.t.Fatal(err)
		}
		w.args = []string{"--config", file}
	}, level: doctor.LevelFail, check: "config", what: `bad.yaml:2:1: unknown key "bootstrap_expct": did you mean "bootstrap_expect"?`, do: "config validate", code: 1},
	{name: "config that a server would not start with", plant: func(w *doctorWorld) {
		w.args = []string{"--config", w.config(func(c *config.Config) { c.Name = "No Name" })}
	},
		level: doctor.LevelFail, check: "config", what: "is not a valid node name", do: "config validate", code: 1},
	{name: "world-readable key file", plant: func(w *doctorWorld) {
		_, cert, key := w.cert(w.ca, w.caKey, certs.Kind{Name: "node-1", Peer: config.DefaultPeerName}, 9000*time.Hour, time.Now())
		openToAllUsers(w.t, key)
		w.args = []string{"--config", w.config(func(c *config.Config) { c.TLS.Cert, c.TLS.Key, c.TLS.CA = cert, key, filepath.Join(w.dir, "ca.pem") })}
		w.env["SEATKEEPER_ADDR"] = "https://" + w.nodes[0].address
	}, level: doctor.LevelFail, check: "tls/mode", what: onSystem("mode 0644", "open to the group"), do: onSystem("chmod 600", "icacls"), code: cli.ExitUnreachable},
	{name: "world-readable config that contains a key", plant: func(w *doctorWorld) {
		file := w.config(nil)
		openToAllUsers(w.t, file)
		w.args = []string{"--config", file}
	}, level: doctor.LevelFail, check: "config/mode", what: "it contains the gossip key", do: onSystem("chmod 600", "icacls"), code: 1},
	{name: "mismatched certificate and key", plant: func(w *doctorWorld) {
		_, cert, _ := w.cert(w.ca, w.caKey, certs.Kind{Name: "node-1", Peer: config.DefaultPeerName}, 9000*time.Hour, time.Now())
		w.args = []string{"--config", w.config(func(c *config.Config) {
			c.TLS.Cert, c.TLS.Key, c.TLS.CA = cert, filepath.Join(w.dir, "ca-key.pem"), filepath.Join(w.dir, "ca.pem")
		})}
		w.env["SEATKEEPER_ADDR"] = "https://" + w.nodes[0].address
	}, level: doctor.LevelFail, check: "tls/files", what: "node-1.pem", do: "certificate and key match", code: cli.ExitUnreachable},
	{name: "certificate that another CA signed", plant: func(w *doctorWorld) {
		_, ca, key := newDoctorCA(w.t, w.dir, "other")
		_, cert, certKey := w.cert(ca, key, certs.Kind{Name: "node-1", Peer: config.DefaultPeerName}, 9000*time.Hour, time.Now())
		w.useNodeTLSFiles(cert, certKey, filepath.Join(w.dir, "ca.pem"))
	}, level: doctor.LevelFail, check: "tls/chain", what: "is not signed by the CA in", do: "the same CA", code: cli.ExitUnreachable},
	{name: "certificate that does not name the advertised host", plant: func(w *doctorWorld) {
		_, cert, key := w.cert(w.ca, w.caKey, certs.Kind{Name: "node-1", Peer: config.DefaultPeerName}, 9000*time.Hour, time.Now())
		w.args = []string{"--config", w.config(func(c *config.Config) {
			c.TLS.Cert, c.TLS.Key, c.TLS.CA, c.API.Advertise = cert, key, filepath.Join(w.dir, "ca.pem"), "seats.invalid:7800"
		})}
		w.env["SEATKEEPER_ADDR"] = "https://" + w.nodes[0].address
	}, level: doctor.LevelFail, check: "tls/name", what: "is not valid for seats.invalid, the advertised API host", do: "--host seats.invalid", code: cli.ExitUnreachable},
	{name: "missing key file", plant: func(w *doctorWorld) {
		_, cert, _ := w.cert(w.ca, w.caKey, certs.Kind{Name: "node-1", Peer: config.DefaultPeerName}, 9000*time.Hour, time.Now())
		w.useNodeTLSFiles(cert, filepath.Join(w.dir, "nosuch-key.pem"), filepath.Join(w.dir, "ca.pem"))
	}, level: doctor.LevelFail, check: "tls/mode", what: "nosuch-key.pem", do: "install the file", code: cli.ExitUnreachable},
	{name: "missing CA file on the node", plant: func(w *doctorWorld) {
		_, cert, key := w.cert(w.ca, w.caKey, certs.Kind{Name: "node-1", Peer: config.DefaultPeerName}, 9000*time.Hour, time.Now())
		w.useNodeTLSFiles(cert, key, filepath.Join(w.dir, "nosuch-ca.pem"))
	}, level: doctor.LevelFail, check: "tls/files", what: "nosuch-ca.pem", do: "set tls.ca to the cluster's CA certificate", code: cli.ExitUnreachable},
	{name: "group-writable config", plant: func(w *doctorWorld) {
		if runtime.GOOS == "windows" {
			w.t.Skip("Windows has no file modes")
		}
		file := w.config(nil)
		if err := os.Chmod(file, 0o660); err != nil {
			w.t.Fatal(err)
		}
		w.args = []string{"--config", file}
	}, level: doctor.LevelWarn, check: "config/mode", what: "is writable by its group (mode 0660)", do: "chmod 600", code: 1},
	{name: "missing data directory", plant: func(w *doctorWorld) {
		w.args = []string{"--config", w.config(func(c *config.Config) { c.Name, c.DataDir = "node-9", filepath.Join(w.dir, "nosuch") })}
	}, level: doctor.LevelWarn, check: "disk", what: "does not exist; either the node has never run on this host or its data was lost", do: "docs/operate/membership.md", code: 1},
	{name: "client certificate used as a node certificate", plant: func(w *doctorWorld) {
		_, cert, key := w.cert(w.ca, w.caKey, certs.Kind{Name: "ann", Client: true}, 9000*time.Hour, time.Now())
		w.args = []string{"--config", w.config(func(c *config.Config) { c.TLS.Cert, c.TLS.Key, c.TLS.CA = cert, key, filepath.Join(w.dir, "ca.pem") })}
		w.env["SEATKEEPER_ADDR"] = "https://" + w.nodes[0].address
	}, level: doctor.LevelFail, check: "tls/name", what: "is not valid for node.seatkeeper", do: "do not use --client", code: cli.ExitUnreachable},
	{name: "join name that does not resolve", plant: func(w *doctorWorld) {
		w.args = []string{"--config", w.config(func(c *config.Config) { c.BootstrapExpect, c.Join = 3, []string{"no-such-host.invalid:7802"} })}
	}, level: doctor.LevelFail, check: "name", what: "join: the name no-such-host.invalid", do: onSystem("DNS or /etc/hosts", "DNS or the hosts file"), code: 1},
	{name: "advertised address of another host", plant: func(w *doctorWorld) {
		w.args = []string{"--config", w.config(func(c *config.Config) { c.Raft.Advertise, c.Insecure = "203.0.113.9:7801", true })}
	}, level: doctor.LevelWarn, check: "name", what: "not an address of this host", do: "NAT", code: 1},
	{name: "config with a different gossip key than the running nodes", plant: func(w *doctorWorld) { w.args = []string{"--config", w.config(nil)} },
		level: doctor.LevelFail, check: "gossip/key", what: "node-1.yaml", do: "same gossip.key", code: 1},
}

func onSystem(unix, windows string) string {
	if runtime.GOOS == "windows" {
		return windows
	}
	return unix
}

func openToAllUsers(t *testing.T, file string) {
	t.Helper()
	const everyone = "S-1-1-0"
	data, err := os.ReadFile(file)
	if err == nil {
		err = errors.Join(private.Write(file, data, private.Access{Reader: everyone}), os.Chmod(file, 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// useNodeTLSFiles makes doctor check a local node config that names the given TLS files.
func (w *doctorWorld) useNodeTLSFiles(cert, key, ca string) {
	w.args = []string{"--config", w.config(func(c *config.Config) { c.TLS.Cert, c.TLS.Key, c.TLS.CA = cert, key, ca })}
	w.env["SEATKEEPER_ADDR"] = "https://" + w.nodes[0].address
}

// signedLicense writes a signed license file and returns its path. It replaces from with to in the text before signing it.
func signedLicense(w *doctorWorld, from, to string) string {
	w.t.Helper()
	signer, verifier, err := license.GenerateKey("acme")
	if err != nil {
		w.t.Fatal(err)
	}
	w.trusted = append(w.trusted, &pb.TrustedKey{Key: verifier})
	document := string(dev.SampleLicense("L-1", "acme", []dev.SampleFeature{{Name: "cad", Version: "1.0", Count: 3, Profile: "ci", Borrow: ""}}, time.Now().AddDate(0, 0, -1)))
	document = strings.Replace(document, from, to, 1)
	file, err := license.Sign([]byte(document), signer)
	if err != nil {
		w.t.Fatalf("%v in\n%s", err, document)
	}
	name := filepath.Join(w.dir, "floating.lic")
	if err := os.WriteFile(name, file, 0o600); err != nil {
		w.t.Fatal(err)
	}
	return name
}

func TestDoctorReportsEachInjectedFaultWithARemedy(t *testing.T) {
	t.Parallel()
	for _, f := range plantedFaults {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			w := newDoctorWorld(t)
			code, r := w.examine(f.plant)
			if !clitest.HasFinding(r, f.level, f.check, f.what, f.do) {
				t.Errorf("no finding %s %s with %q and the remedy %q in\n%s", f.level, f.check, f.what, f.do, r)
			}
			if f.mustNotFail != "" && clitest.HasFinding(r, doctor.LevelFail, f.mustNotFail, "", "") {
				t.Errorf("the check %s also failed, but must not:\n%s", f.mustNotFail, r)
			}
			if f.reportedFirst && (len(r.Findings) == 0 || r.Findings[0].Check != f.check) {
				t.Errorf("the finding is not the first in the report:\n%s", r)
			}
			want := f.code
			if f.level == doctor.LevelFail && want == 0 {
				want = 1
			}
			if code != want {
				t.Errorf("exit code %d, want %d\n%s", code, want, r)
			}
			for _, x := range r.Findings {
				if x.Level != doctor.LevelOK && x.Do == "" {
					t.Errorf("the finding %s has no remedy: %s", x.Check, x.What)
				}
				if strings.ContainsAny(x.What+x.Do, "\r\n") {
					t.Errorf("%q has more than one line", x.What)
				}
			}
		})
	}
}

func TestDoctorIgnoresTheJoinNamesOfANodeThatKnowsItsMembers(t *testing.T) {
	t.Parallel()
	w := newDoctorWorld(t)
	if err := storage.WriteAPIAddresses(w.dir, map[string]string{"node-1-00000001": w.nodes[0].address}); err != nil {
		t.Fatal(err)
	}
	w.args = []string{"--config", w.config(func(c *config.Config) { c.BootstrapExpect, c.Join = 3, []string{"retired-host.invalid:7802"} })}
	if _, r := w.examine(nil); !strings.Contains(r.String(), "config/mode") || strings.Contains(r.String(), "retired-host") {
		t.Errorf("the report must check the config, but not the join name:\n%s", r)
	}
}

// A stopped node cannot report on its disk, so doctor probes the data directory itself when it runs on the node's host.
func TestDoctorChecksTheDiskOfAStoppedLocalNode(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		tried cluster.DiskTried
		want  string
	}{
		"full":   {cluster.DiskTried{Free: 1 << 20, Total: 100 << 30}, "1.0 MiB free of 100 GiB (0 %)"},
		"slow":   {cluster.DiskTried{Free: 50 << 30, Total: 100 << 30, Syncs: []time.Duration{time.Second, 2 * time.Second}}, "fsync latency is 2s"},
		"broken": {cluster.DiskTried{Err: errors.New("input/output error")}, "input/output error"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config.Default()
			cfg.Name, cfg.DataDir, cfg.API.Bind = "node-1", t.TempDir(), porttest.Unused(t)
			d := &doctor.Doctor{Server: &config.Loaded{Config: cfg, File: "node-1.yaml", Origin: map[string]string{}}, TryDir: func(_ context.Context, dir string) cluster.DiskTried {
				c.tried.Dir = dir
				return c.tried
			}}
			if r := d.Examine(t.Context()); !strings.Contains(r.String(), c.want) || !strings.Contains(r.String(), "nothing is listening on") {
				t.Errorf("%q is missing in\n%s", c.want, r)
			}
		})
	}
}

func TestDoctorIgnoresClockDriftWithinTheMeasurementError(t *testing.T) {
	at := time.Now()
	v := &doctor.Visit{Apart: time.Second, First: &doctor.ClockRead{At: at, Half: 200 * time.Millisecond}, Second: &doctor.ClockRead{At: at.Add(2 * time.Second), Half: 200 * time.Millisecond, Mono: 2300 * time.Millisecond}, Who: &pb.ExamineResponse{Name: "n"}}
	d := &doctor.Doctor{Now: time.Now}
	d.JudgeClock(v, 0)
	for _, x := range d.List {
		if x.Check == "clock/rate" {
			t.Errorf("doctor reported a rate error that is within the measurement's uncertainty: %s", x.What)
		}
	}
}

// A clock rate error within the safety margin of leases causes at most a warning. A larger error is a failure.
func TestDoctorGradesClockDriftByItsSize(t *testing.T) {
	at := time.Now()
	for off, want := range map[float64]string{0: "", doctor.RateWarn / 2: "", 2 * doctor.RateWarn: doctor.LevelWarn, -2 * doctor.RateWarn: doctor.LevelWarn, 2 * doctor.RateFail: doctor.LevelFail} {
		v := &doctor.Visit{Apart: time.Second, Who: &pb.ExamineResponse{Name: "n"}, First: &doctor.ClockRead{At: at, Half: time.Microsecond},
			Second: &doctor.ClockRead{At: at.Add(time.Second), Half: time.Microsecond, Mono: time.Duration((1 + off) * float64(time.Second))}}
		d := &doctor.Doctor{Now: time.Now}
		d.JudgeClock(v, 0)
		got := ""
		for _, x := range d.List {
			if x.Check == "clock/rate" {
				got = x.Level
			}
		}
		if got != want {
			t.Errorf("rate error %g: level %q, want %q", off, got, want)
		}
	}
}

// Each finding that docs/operate/troubleshooting.md quotes must be, in full, a finding that doctor reports for
// one of the planted faults.
func TestTroubleshootingGuideQuotesRealDoctorFindings(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../../docs/operate/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	quotes := regexp.MustCompile(`(?m)^ *(FAIL|WARN)  ([a-z/]+): (.*)$`).FindAllStringSubmatch(string(text), -1)
	if len(quotes) < 2 {
		t.Errorf("found only %d quoted findings: the pattern no longer matches the page", len(quotes))
	}
	for _, q := range quotes {
		level, check, quoted := q[1], q[2], withoutExampleValues(q[3])
		t.Run(check, func(t *testing.T) {
			t.Parallel()
			var reported []string
			for _, f := range plantedFaults {
				// Skip the faults that cannot produce the finding that the manual quotes. For the others, run doctor and compare
				// its real output with the quote.
				if !strings.EqualFold(f.level, level) || f.check != check || !strings.Contains(quoted, withoutExampleValues(f.what)) {
					continue
				}
				_, r := newDoctorWorld(t).examine(f.plant)
				for _, x := range r.Findings {
					if strings.EqualFold(x.Level, level) && x.Check == check {
						if withoutExampleValues(x.What) == quoted {
							return
						}
						reported = append(reported, x.What)
					}
				}
			}
			t.Errorf("docs/operate/troubleshooting.md quotes %q, but for the matching planted faults doctor reports %q", q[3], reported)
		})
	}
}

// withoutExampleValues replaces the numbers, addresses, host name and data directory that
// differ between the examples in troubleshooting.md and the test cluster.
func withoutExampleValues(s string) string {
	s = strings.NewReplacer("keeper.example.com", "no-such-host.invalid", "/var/lib/seatkeeper", "/d").Replace(s)
	return regexp.MustCompile(`[0-9]+([.:-][0-9]+)*`).ReplaceAllString(s, "#")
}
