package doctor_test

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	"github.com/seatkeeper/seatkeeper/internal/porttest"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// doctorNode is a mock node that doctor examines. It listens on a real port, and a test can alter its responses to simulate
// faults.
type doctorNode struct {
	pb.UnimplementedDiagnosisServer
	pb.UnimplementedClusterServer
	pb.UnimplementedTrustServer

	w            *doctorWorld
	response     *pb.ExamineResponse
	raised       []lease.Alarm // the faults that the ledger and the node have detected
	clockOffset  time.Duration // how far the wall clock is ahead
	clockRate    float64       // the rate of the monotonic clock, which times leases; 1 is correct
	examineErr   error         // the error that Examine returns, if any
	closed       bool          // the node's port is closed
	relays       bool          // serves calls that are addressed to other nodes
	silent       bool          // accepts connections but never responds
	otherService bool          // an unrelated web server listens on the node's port
	stalled      atomic.Bool   // the node's next response reports that all its probes of other nodes timed out
	tls          *tls.Config

	address string
	started time.Time
}

func (n *doctorNode) Examine(ctx context.Context, _ *pb.ExamineRequest) (*pb.ExamineResponse, error) {
	n = n.addressee(ctx)
	who := proto.CloneOf(n.response)
	who.ActiveAlarms = n.alarms(nil)
	if n.stalled.Swap(false) {
		for _, p := range who.Probes {
			p.Error = "i/o timeout"
		}
		return who, nil
	}
	return who, n.examineErr
}

func (n *doctorNode) Clock(ctx context.Context, _ *pb.ClockRequest) (*pb.ClockResponse, error) {
	n = n.addressee(ctx)
	mono := time.Duration(float64(time.Since(n.started)) * n.clockRate)
	return &pb.ClockResponse{Id: n.response.Id, WallNs: time.Now().Add(n.clockOffset).UnixNano(), MonoNs: uint64(mono)}, nil
}

func (n *doctorNode) LicenseList(context.Context, *pb.LicenseListRequest) (*pb.LicenseListResponse, error) {
	if n.w.leaderless {
		return nil, clitest.ProblemError(codes.Unavailable, "not_leader", "no node leads")
	}
	return &pb.LicenseListResponse{Licenses: n.w.licenses}, nil
}

func (n *doctorNode) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	leader, pools := n.w.nodes[0], n.w.poolsWithFreeSeats()
	own := slices.DeleteFunc(leader.alarms(pools), func(a *pb.Alarm) bool { return a.Tenant != "" && a.Tenant != lease.DefaultTenant })
	return &pb.StatusResponse{Leader: leader.response.Id, Pools: pools, ActiveAlarms: own}, nil
}

func (n *doctorNode) TrustedKeyList(context.Context, *pb.TrustedKeyListRequest) (*pb.TrustedKeyListResponse, error) {
	return &pb.TrustedKeyListResponse{Keys: n.w.trusted}, nil
}

func (n *doctorNode) Usage(context.Context, *pb.UsageRequest) (*pb.UsageResponse, error) {
	return &pb.UsageResponse{Records: n.w.usage}, n.w.usageError
}

// doctorWorld is a mock cluster of three nodes. It is healthy until a test injects a fault.
type doctorWorld struct {
	t          *testing.T
	dir        string
	nodes      []*doctorNode
	licenses   []*pb.License
	pools      []*pb.PoolStatus
	trusted    []*pb.TrustedKey
	usage      []*pb.UsageRecord
	usageError error
	leaderless bool
	args       []string
	env        map[string]string
	caPEM      []byte
	ca         *x509.Certificate
	caKey      crypto.Signer
}

func newDoctorWorld(t *testing.T) *doctorWorld {
	w := &doctorWorld{t: t, dir: t.TempDir(), env: map[string]string{},
		licenses: []*pb.License{{Id: "lic", Vendor: "acme", Features: []*pb.LicenseFeature{{Feature: "cad", Version: "1", Count: 5, State: "valid"}}}},
		pools:    []*pb.PoolStatus{{Feature: "cad", Version: "1", Total: 5, InUse: 1}}}
	w.caPEM, w.ca, w.caKey = newDoctorCA(t, w.dir, "ca")
	for i := range 3 {
		w.nodes = append(w.nodes, &doctorNode{w: w, clockRate: 1, started: time.Now(), response: &pb.ExamineResponse{
			Id: fmt.Sprintf("node-%d-0000000%d", i+1, i+1), Name: fmt.Sprintf("node-%d", i+1), Version: "v1", ClusterId: "c1", ClusterName: "seatkeeper",
			RaftState: &pb.RaftState{State: "follower", Term: 3, Leader: "node-1-00000001", CommitIndex: 100, AppliedIndex: 100, Heard: true, LastContactMs: 20, TimeoutMs: 1000},
			Disk:      &pb.DiskProbe{Dir: "/d", FreeBytes: 60 << 30, TotalBytes: 100 << 30, Fsyncs: 8, FsyncMedianUs: 900, FsyncMaxUs: 2000},
			Limits:    &pb.ProcessLimits{OpenFiles: 65536, Connections: 10000}, GossipKeyId: "aa11",
		}})
	}
	w.nodes[0].response.RaftState.State = "leader"
	return w
}

func newDoctorCA(t *testing.T, dir, name string) (caPEM []byte, ca *x509.Certificate, key crypto.Signer) {
	t.Helper()
	caPEM, keyPEM, err := certs.MintCA("Test "+name, 24*365*time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	certFile, keyFile := filepath.Join(dir, name+".pem"), filepath.Join(dir, name+"-key.pem")
	for file, data := range map[string][]byte{certFile: caPEM, keyFile: keyPEM} {
		if err := os.WriteFile(file, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if ca, key, err = certs.ReadCA(certFile, keyFile); err != nil {
		t.Fatal(err)
	}
	return caPEM, ca, key
}

// cert issues a certificate, and writes it and its key to the directory that holds the CA files.
func (w *doctorWorld) cert(ca *x509.Certificate, key crypto.Signer, kind certs.Kind, life time.Duration, born time.Time) (pair tls.Certificate, certFile, keyFile string) {
	w.t.Helper()
	certPEM, keyPEM, err := certs.MintCert(ca, key, kind, life, born)
	if err != nil {
		w.t.Fatal(err)
	}
	if pair, err = tls.X509KeyPair(certPEM, keyPEM); err != nil {
		w.t.Fatal(err)
	}
	certFile, keyFile = filepath.Join(w.dir, kind.Name+".pem"), filepath.Join(w.dir, kind.Name+"-key.pem")
	for file, data := range map[string][]byte{certFile: certPEM, keyFile: keyPEM} {
		if err := os.WriteFile(file, data, 0o600); err != nil {
			w.t.Fatal(err)
		}
	}
	return pair, certFile, keyFile
}

// enableTLS makes every node serve TLS with the given certificate, and makes the client trust the test CA.
func (w *doctorWorld) enableTLS(pair tls.Certificate) {
	for _, n := range w.nodes {
		n.tls = &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2", "http/1.1"}}
	}
	w.env["SEATKEEPER_CACERT"] = filepath.Join(w.dir, "ca.pem")
}

// certForNames returns a certificate from the test CA that is valid only for the given DNS names.
func (w *doctorWorld) certForNames(names ...string) tls.Certificate {
	t := certs.CertTemplate("odd", time.Hour*24*365, time.Now())
	t.DNSNames, t.ExtKeyUsage, t.BasicConstraintsValid = names, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, true
	pair, _, _ := w.cert(w.ca, w.caKey, certs.Kind{Name: "scratch"}, time.Hour, time.Now())
	der, err := x509.CreateCertificate(nil, t, w.ca, pair.PrivateKey.(crypto.Signer).Public(), w.caKey)
	if err != nil {
		w.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: pair.PrivateKey}
}

// listen opens a port for every node, and then fills in each node's member list and peer probes with those addresses.
func (w *doctorWorld) listen() []net.Listener {
	var list []net.Listener
	for _, n := range w.nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			w.t.Fatal(err)
		}
		n.address = l.Addr().String()
		n.response.Api = &pb.NodeEndpoint{Bind: "0.0.0.0:7800", Advertise: n.address}
		list = append(list, l)
	}
	for _, n := range w.nodes {
		for _, m := range w.nodes {
			n.response.RaftState.Members = append(n.response.RaftState.Members, &pb.RaftMember{Id: m.response.Id, Address: "10.0.0.1:7801", Voter: true, ApiAddress: m.address, Health: "alive"})
			if m == n {
				continue
			}
			for port := range doctor.PortNames {
				n.response.Probes = append(n.response.Probes, &pb.PeerProbe{Id: m.response.Id, Address: m.address, Port: port, ClusterId: "c1", AnsweredId: m.response.Id})
			}
		}
		slices.SortFunc(n.response.Probes, func(a, b *pb.PeerProbe) int { return strings.Compare(a.Id+a.Port, b.Id+b.Port) })
	}
	return list
}

// probe returns the result of one node's probe of a port on another node. The node indexes from and to start at 0.
func (w *doctorWorld) probe(from, to int, port string) *pb.PeerProbe {
	for _, p := range w.nodes[from].response.Probes {
		if p.Id == w.nodes[to].response.Id && p.Port == port {
			return p
		}
	}
	w.t.Fatal("no such probe")
	return nil
}

// addExpiringToken makes all nodes report an access token that expires after the given duration.
func (w *doctorWorld) addExpiringToken(left time.Duration) {
	for _, n := range w.nodes {
		n.response.TokensEnding = []*pb.TokenEnd{{Id: "ab12", Role: "client", Expires: time.Now().Add(left).Format(time.RFC3339)}}
	}
}

func (w *doctorWorld) serve(l net.Listener, n *doctorNode) {
	switch {
	case n.closed:
		porttest.Close(w.t, l)
		return
	case n.silent:
		w.t.Cleanup(func() { l.Close() })
		return
	}
	g := grpc.NewServer()
	pb.RegisterDiagnosisServer(g, n)
	pb.RegisterClusterServer(g, n)
	pb.RegisterTrustServer(g, n)
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	s := &http.Server{Protocols: &protocols, ErrorLog: log.New(io.Discard, "", 0), TLSConfig: n.tls, Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		switch {
		case n.otherService:
			http.Error(rw, "<h1>It works!</h1>", http.StatusOK)
		case r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc"):
			g.ServeHTTP(rw, r)
		default:
			_ = json.NewEncoder(rw).Encode(doctor.HealthSeen{Node: n.response.Id, ClusterID: n.response.ClusterId, Version: n.response.Version})
		}
	})}
	go func() {
		if n.tls != nil {
			_ = s.ServeTLS(l, "", "")
		} else {
			_ = s.Serve(l)
		}
	}()
	w.t.Cleanup(func() { s.Close() })
}

// examine injects a fault unless plant is nil, starts the nodes, and runs doctor. It returns the exit code and the report.
func (w *doctorWorld) examine(plant func(w *doctorWorld)) (int, *doctor.Report) {
	w.t.Helper()
	listeners := w.listen()
	if plant != nil {
		plant(w)
	}
	var addresses []string
	for i, n := range w.nodes {
		w.serve(listeners[i], n)
		if n.tls != nil {
			addresses = append(addresses, "https://"+n.address)
		} else {
			addresses = append(addresses, n.address)
		}
	}
	if w.env["SEATKEEPER_ADDR"] == "" {
		w.env["SEATKEEPER_ADDR"] = strings.Join(addresses, ",")
	}
	return clitest.RunDoctor(w.t, w.env, w.args...)
}

// config writes a config file for node-1 and returns its path. If change is not nil, it can modify the config first.
func (w *doctorWorld) config(change func(c *config.Config)) string {
	c := config.Default()
	c.Name, c.DataDir = "node-1", w.dir
	c.API = config.Endpoint{Bind: w.nodes[0].address}
	var err error
	if c.Gossip.Key, err = dev.NewGossipKey(); err != nil {
		w.t.Fatal(err)
	}
	if change != nil {
		change(&c)
	}
	file := filepath.Join(w.dir, "node-1.yaml")
	writeYAML(w.t, file, c)
	return file
}
