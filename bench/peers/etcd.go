package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

const (
	members = 3
	// clientsPerConn matches the value that "seatkeeper bench" uses.
	clientsPerConn = 32
	// leaseTTL is Seatkeeper's default lease TTL, in seconds.
	leaseTTL = 120
	// streamWindow is the number of messages in flight on a stream, as in "seatkeeper bench".
	streamWindow = 64
	// callTimeout is the timeout of a heartbeat, or of a checkout with its check-in. The value matches "seatkeeper
	// bench", so that both systems have the overhead of sending deadlines.
	callTimeout = 10 * time.Second
)

// etcdMember runs one etcd server in this process.
func etcdMember(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("etcd-member", flag.ContinueOnError)
	name := flags.String("name", "", "")
	dir := flags.String("dir", "", "")
	client := flags.String("client", "", "")
	peer := flags.String("peer", "", "")
	cluster := flags.String("cluster", "", "")
	certs := flags.String("certs", "", "")
	web := flags.String("http", "", "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	cfg := embed.NewConfig() // the default settings, which enable fsync
	cfg.Name = *name
	cfg.Dir = *dir
	cfg.InitialCluster = *cluster
	cfg.LogLevel = "error"
	clientURL, peerURL := url.URL{Scheme: scheme(*certs), Host: *client}, url.URL{Scheme: scheme(*certs), Host: *peer}
	if *certs != "" {
		cfg.ClientTLSInfo, cfg.PeerTLSInfo = memberTLS(*certs, *name), memberTLS(*certs, *name)
		cfg.ClientTLSInfo.TrustedCAFile = "" // otherwise etcd requires client certificates
		// etcd recommends a separate port for HTTP. If HTTP and gRPC share a TLS port, etcd serves gRPC more slowly.
		cfg.ListenClientHttpUrls = []url.URL{{Scheme: "https", Host: *web}}
	}
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{clientURL}, []url.URL{clientURL}
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = []url.URL{peerURL}, []url.URL{peerURL}
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		return err
	}
	defer e.Close()
	select {
	case err := <-e.Err():
		return err
	case <-ctx.Done():
		return nil
	}
}

func memberName(i int) string { return fmt.Sprintf("m%d", i+1) }

func scheme(certs string) string {
	if certs == "" {
		return "http"
	}
	return "https"
}

// startMembers starts three etcd servers with their data in dir. The certs argument is the directory of the TLS
// certificates, or empty to disable TLS.
func startMembers(ctx context.Context, dir, certs string) (*etcd, error) {
	e := &etcd{certs: certs}
	var peers, web, initial []string
	for i := range members {
		free, err := freeAddresses(load.NodeHost(i), 3)
		if err != nil {
			return nil, err
		}
		e.endpoints = append(e.endpoints, free[0])
		peers = append(peers, free[1])
		web = append(web, free[2])
		initial = append(initial, fmt.Sprintf("%s=%s://%s", memberName(i), scheme(certs), peers[i]))
	}
	for i := range members {
		name := memberName(i)
		p, err := self(dir, name, "etcd-member", "-name", name, "-dir", filepath.Join(dir, name), "-certs", certs,
			"-client", e.endpoints[i], "-http", web[i], "-peer", peers[i], "-cluster", strings.Join(initial, ","))
		if err != nil {
			stopAll(e.processes)
			return nil, err
		}
		e.processes = append(e.processes, p)
	}
	if err := waitReady(ctx, e.processes, e.find); err != nil {
		stopAll(e.processes)
		return nil, err
	}
	return e, nil
}

// startEtcd starts a cluster without TLS for the throughput benchmarks.
func startEtcd(ctx context.Context, o options) (*peer, error) {
	e, err := startMembers(ctx, o.dir, "")
	if err != nil {
		return nil, err
	}
	return &peer{
		version: moduleVersion("go.etcd.io/etcd/server/v3"),
		steps: []step{
			{"cycle, lease per checkout", false, clientsOf(e.leader, newLeaseEach)},
			{"cycle, lease per session", false, clientsOf(e.leader, newLeaseOnce)},
			{"cycle, lease per session, all members", false, clientsOf(e.endpoints, newLeaseOnce)},
			{"heartbeat unary", true, clientsOf(e.leader, newKeepAlive)},
			{"heartbeat unary, all members", true, clientsOf(e.endpoints, newKeepAlive)},
			{"heartbeat stream", true, clientsOf(e.leader, newKeepAliveStream)},
		},
		notes: []string{
			fmt.Sprintf("etcd %s (embed package), bbolt %s, grpc %s; %d members with default settings",
				moduleVersion("go.etcd.io/etcd/server/v3"), moduleVersion("go.etcd.io/bbolt"), moduleVersion("google.golang.org/grpc"), members),
			"clients connect only to the leader, except in the all-members variants, which use all addresses in rotation as etcd's documentation shows",
			"each client has its own seat key, so clients never conflict; this favors etcd, because a real pool would need a search for a free seat",
			"the leader serves a KeepAlive from memory, without replicating it or writing it to disk",
		},
		close: func() { stopAll(e.processes) },
	}, nil
}

// etcd holds the client endpoints of an etcd cluster.
type etcd struct {
	endpoints []string
	leader    []string // the leader's endpoint only
	certs     string   // the directory of the certificates, or empty without TLS
	processes []*process
}

// find looks up the etcd leader. Clients connect to the leader, because requests to other members need an extra network
// hop.
func (e *etcd) find(ctx context.Context) error {
	for _, endpoint := range e.endpoints {
		c, err := dialEtcd(e.certs, endpoint)
		if err != nil {
			return err
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		s, err := c.Status(ctx, endpoint)
		if err != nil {
			return err
		}
		if s.Leader == 0 {
			return errors.New("no leader yet")
		}
		if s.Leader == s.Header.MemberId {
			e.leader = []string{endpoint}
		}
	}
	if e.leader == nil {
		return errors.New("no member is the leader")
	}
	return nil
}

// etcdClient is one benchmark client. Several clients share a connection.
type etcdClient struct {
	*clientv3.Client
	key string
}

// clientsOf returns a function that creates clients connected to the given endpoints.
func clientsOf(endpoints []string, make func(*etcdClient) load.Worker) func(context.Context, int) (load.Maker, func(), error) {
	return func(_ context.Context, n int) (load.Maker, func(), error) {
		var conns []*clientv3.Client
		end := func() {
			for _, c := range conns {
				_ = c.Close()
			}
		}
		for range (n + clientsPerConn - 1) / clientsPerConn {
			c, err := dialEtcd("", endpoints...)
			if err != nil {
				end()
				return nil, nil, err
			}
			conns = append(conns, c)
		}
		return func(ctx context.Context, i int) (load.Worker, error) {
			w := make(&etcdClient{conns[i%len(conns)], fmt.Sprintf("seat/%d", i)})
			if o, ok := w.(interface{ open(context.Context) error }); ok {
				return w, o.open(ctx)
			}
			return w, nil
		}, end, nil
	}
}

func (c *etcdClient) Close(context.Context) {}

// take creates the seat's key, and fails if the key already exists.
func (c *etcdClient) take(ctx context.Context, id clientv3.LeaseID) error {
	r, err := c.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(c.key), "=", 0)).
		Then(clientv3.OpPut(c.key, "holder", clientv3.WithLease(id))).Commit()
	if err == nil && !r.Succeeded {
		err = errors.New("the seat is taken")
	}
	return err
}

// leaseEach creates an etcd lease for each checkout and revokes it at check-in.
type leaseEach struct{ *etcdClient }

func newLeaseEach(c *etcdClient) load.Worker { return &leaseEach{c} }

func (w *leaseEach) Do(ctx context.Context, m *load.Meter) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	began := m.Start()
	l, err := w.Grant(ctx, leaseTTL)
	if err != nil {
		return err
	}
	if err := w.take(ctx, l.ID); err != nil {
		return err
	}
	m.Part("checkout", began)
	began = time.Now()
	if _, err := w.Revoke(ctx, l.ID); err != nil {
		return err
	}
	m.Part("checkin", began)
	return nil
}

// leaseOnce is a worker that uses one etcd lease for its whole session. Each checkout is one transaction, and so is
// each check-in.
type leaseOnce struct {
	*etcdClient
	lease clientv3.LeaseID
}

func newLeaseOnce(c *etcdClient) load.Worker { return &leaseOnce{etcdClient: c} }

func (w *leaseOnce) open(ctx context.Context) error {
	l, err := w.Grant(ctx, leaseTTL)
	if err == nil {
		w.lease = l.ID
	}
	return err
}

func (w *leaseOnce) Do(ctx context.Context, m *load.Meter) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	began := m.Start()
	if err := w.take(ctx, w.lease); err != nil {
		return err
	}
	m.Part("checkout", began)
	began = time.Now()
	r, err := w.Txn(ctx).If(clientv3.Compare(clientv3.LeaseValue(w.key), "=", w.lease)).Then(clientv3.OpDelete(w.key)).Commit()
	if err == nil && !r.Succeeded {
		err = errors.New("another client holds the seat")
	}
	if err == nil {
		m.Part("checkin", began)
	}
	return err
}

func (w *leaseOnce) Close(ctx context.Context) { _, _ = w.Revoke(ctx, w.lease) }

// keepAlive renews its lease with one unary call per heartbeat.
type keepAlive struct {
	*etcdClient
	lease clientv3.LeaseID
}

func newKeepAlive(c *etcdClient) load.Worker { return &keepAlive{etcdClient: c} }

func (w *keepAlive) open(ctx context.Context) error {
	l, err := w.Grant(ctx, leaseTTL)
	if err == nil {
		w.lease = l.ID
	}
	return err
}

func (w *keepAlive) Do(ctx context.Context, _ *load.Meter) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := w.KeepAliveOnce(ctx, w.lease)
	return err
}

func (w *keepAlive) Close(ctx context.Context) { _, _ = w.Revoke(ctx, w.lease) }

// keepAliveStream renews its lease on a stream with many messages in flight. Responses arrive in order.
type keepAliveStream struct {
	*etcdClient
	lease  clientv3.LeaseID
	stream pb.Lease_LeaseKeepAliveClient
	cancel context.CancelFunc
	sent   []time.Time
}

func newKeepAliveStream(c *etcdClient) load.Worker { return &keepAliveStream{etcdClient: c} }

func (w *keepAliveStream) open(ctx context.Context) error {
	l, err := w.Grant(ctx, leaseTTL)
	if err != nil {
		return err
	}
	w.lease = l.ID
	ctx, w.cancel = context.WithCancel(context.WithoutCancel(ctx))
	w.stream, err = pb.NewLeaseClient(w.ActiveConnection()).LeaseKeepAlive(ctx)
	return err
}

func (w *keepAliveStream) Do(ctx context.Context, m *load.Meter) error {
	defer context.AfterFunc(ctx, w.cancel)()
	for len(w.sent) < streamWindow {
		if err := w.stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(w.lease)}); err != nil {
			return load.Fatal(err)
		}
		w.sent = append(w.sent, time.Now())
	}
	if _, err := w.stream.Recv(); err != nil {
		return load.Fatal(err)
	}
	m.Sent(w.sent[0])
	w.sent = w.sent[1:]
	return nil
}

func (w *keepAliveStream) Close(ctx context.Context) {
	w.cancel()
	_, _ = w.Revoke(ctx, w.lease)
}
