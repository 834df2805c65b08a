package doctor

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Visit is what was learnt at one API address, step by step. A step that fails ends it.
type Visit struct {
	given   string // as the user or a node wrote it
	address string // host:port
	secure  bool
	client  config.Client
	Apart   time.Duration // between the two looks at the clocks

	resolved  []string
	lookupErr error
	dialErr   error
	tls       *tls.ConnectionState
	tlsErr    error // no handshake
	settings  error // our own files
	plainText bool  // it answers without the TLS that was asked for
	raftPort  bool
	health    *HealthSeen
	healthErr error
	Who       *pb.ExamineResponse
	whoErr    error
	took      time.Duration
	First     *ClockRead
	Second    *ClockRead
}

// HealthSeen is /v1/sys/health, which needs no token.
type HealthSeen struct {
	Node          string `json:"node"`
	ClusterID     string `json:"cluster_id"`
	Version       string `json:"version"`
	Leader        string `json:"leader"`
	LeaderAddress string `json:"leader_address"`
}

// ClockRead is one look at a node's clocks: what it said, and when by ours, give or take
// half the round trip.
type ClockRead struct {
	wall time.Time
	Mono time.Duration
	At   time.Time
	Half time.Duration
}

// id is that of the node that spoke to us, whatever it said; empty: none did.
func (v *Visit) id() string {
	if v.Who == nil && v.health != nil {
		return v.health.Node
	}
	return v.Who.GetId()
}

// name is what the node is called, or its address.
func (v *Visit) name() string {
	if v.Who != nil {
		return v.Who.Name
	}
	return v.address
}

func (v *Visit) pay(ctx context.Context) {
	host, _, _ := net.SplitHostPort(v.address)
	if net.ParseIP(host) == nil {
		lookup, cancel := context.WithTimeout(ctx, lookupBound)
		v.resolved, v.lookupErr = net.DefaultResolver.LookupHost(lookup, host)
		cancel()
		if v.lookupErr != nil {
			return
		}
	}
	if v.connect(ctx); v.dialErr != nil || v.settings != nil {
		return
	}
	if v.tlsErr == nil {
		var both sync.WaitGroup
		both.Go(func() { v.health, v.healthErr = v.askHealth(ctx, v.secure) })
		v.examine(ctx)
		both.Wait()
	} else if _, err := v.askHealth(ctx, false); err == nil {
		v.plainText = true // a node without TLS only hangs up on a handshake
		return
	}
	v.raftPort = v.id() == "" && transport.IsRaftPort(ctx, v.address)
}

// connect tries TCP, and then TLS without believing the certificate: what is wrong with it
// is judged later, and said better.
func (v *Visit) connect(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, connectBound)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", v.address)
	if v.dialErr = err; err != nil {
		return
	}
	defer conn.Close()
	if !v.secure {
		return
	}
	settings, err := cli.ClientTLS(v.client)
	if v.settings = err; err != nil {
		return
	}
	settings.InsecureSkipVerify = true
	settings.NextProtos = []string{"h2"}
	secure := tls.Client(conn, settings)
	if v.tlsErr = secure.HandshakeContext(ctx); v.tlsErr == nil {
		state := secure.ConnectionState()
		v.tls = &state
	}
}

func (v *Visit) askHealth(ctx context.Context, secure bool) (*HealthSeen, error) {
	ctx, cancel := context.WithTimeout(ctx, healthBound)
	defer cancel()
	direct := &http.Transport{Proxy: nil, DisableKeepAlives: true}
	scheme := "http"
	if secure {
		scheme = "https"
		settings, err := cli.ClientTLS(v.client)
		if err != nil {
			return nil, err
		}
		settings.InsecureSkipVerify = true // nothing of ours is sent
		direct.TLSClientConfig = settings
	}
	req, err := http.NewRequestWithContext(ctx, "GET", scheme+"://"+v.address+"/v1/sys/health?standbyok", nil)
	if err != nil {
		return nil, err
	}
	resp, err := (&http.Client{Transport: direct}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		return nil, err
	}
	var h HealthSeen
	if err := json.Unmarshal(body, &h); err != nil || h.Node == "" {
		if strings.Contains(string(body), "speaks TLS") || strings.Contains(string(body), "HTTPS server") {
			return nil, errSpeaksTLS
		}
		return nil, errNotOurs
	}
	return &h, nil
}

var (
	errSpeaksTLS = errors.New("it speaks TLS, and was asked in plain text")
	errNotOurs   = errors.New("what answers there is no Seatkeeper node")
)

// examine asks the node to examine itself, and looks at its clocks twice.
func (v *Visit) examine(ctx context.Context) {
	link, err := cli.LinkNode(v.client, v.given)
	if err != nil {
		v.whoErr = err
		return
	}
	defer link.Close()
	api := pb.NewDiagnosisClient(link.Cc)
	v.First = readClock(link.With(ctx), api)
	apart := time.NewTimer(v.Apart)
	defer apart.Stop()
	start := time.Now()
	bounded, cancel := context.WithTimeout(link.With(ctx), examineBound)
	v.Who, v.whoErr = api.Examine(bounded, &pb.ExamineRequest{Probe: true})
	cancel()
	v.took = time.Since(start)
	confirmProbes(link.With(ctx), api, v.Who.GetProbes())
	if v.First == nil || v.whoErr != nil {
		return
	}
	select {
	case <-apart.C:
		v.Second = readClock(link.With(ctx), api)
	case <-ctx.Done():
	}
}

// confirmProbes has the node try again if a probe failed, and keeps the better result of each: a
// machine that stalls for a second is no firewall.
func confirmProbes(ctx context.Context, api pb.DiagnosisClient, probes []*pb.PeerProbe) {
	failed := func(p *pb.PeerProbe) bool { return p.Error != "" || p.DropsLargePackets }
	if !slices.ContainsFunc(probes, failed) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, examineBound)
	defer cancel()
	again, _ := api.Examine(ctx, &pb.ExamineRequest{Probe: true}) // without an answer the first one stands
	for i, p := range probes {
		for _, o := range again.GetProbes() {
			if whom(o) == whom(p) && o.Port == p.Port && !failed(o) && (failed(p) || o.TookUs < p.TookUs) {
				probes[i] = o
			}
		}
	}
}

// readClock reads the clocks a few times; the quickest answer is the most exact.
func readClock(ctx context.Context, api pb.DiagnosisClient) (best *ClockRead) {
	ctx, cancel := context.WithTimeout(ctx, clockBound)
	defer cancel()
	for range clockReads {
		before := time.Now()
		c, err := api.Clock(ctx, &pb.ClockRequest{})
		if err != nil {
			return best
		}
		half := time.Since(before) / 2
		if best == nil || half < best.Half {
			best = &ClockRead{wall: time.Unix(0, c.WallNs), Mono: time.Duration(c.MonoNs), At: before.Add(half), Half: half}
		}
	}
	return best
}

// offset is how far the node's calendar is ahead of ours, and how sure that is.
func (c *ClockRead) offset() (ahead, give time.Duration) { return c.wall.Sub(c.At.Round(0)), c.Half }

// rate is how fast the node's lease clock runs against ours (1 is the same), and how sure
// that is.
func (v *Visit) rate() (rate, give float64, ok bool) {
	if v.First == nil || v.Second == nil {
		return 0, 0, false
	}
	ours := v.Second.At.Sub(v.First.At)
	if ours < v.Apart/2 {
		return 0, 0, false
	}
	theirs := v.Second.Mono - v.First.Mono
	return theirs.Seconds() / ours.Seconds(), (v.First.Half + v.Second.Half).Seconds() / ours.Seconds(), true
}

// refusedHow says how an address does not answer, and what to do about it.
func refusedHow(v *Visit) (what, do string) {
	host, port, _ := net.SplitHostPort(v.address)
	var timeout net.Error
	switch err := v.dialErr; {
	case strings.Contains(err.Error(), "refused"):
		return fmt.Sprintf("nothing listens at %s (connection refused)", v.address),
			fmt.Sprintf("on that host: systemctl status seatkeeper, then seatkeeper doctor --config FILE; if it runs there, api.bind is probably 127.0.0.1 or another port than %s", port)
	case errors.As(err, &timeout) && timeout.Timeout():
		return fmt.Sprintf("no answer from %s within %s", v.address, connectBound),
			fmt.Sprintf("is the host %s up, and does a firewall drop TCP %s on the way?", host, port)
	}
	return fmt.Sprintf("%s cannot be reached: %v", v.address, v.dialErr), "check the address and the route to it"
}
