//go:build linux

package e2e

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/agent/verify"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// startProvingNode starts a cluster of one node, and waits until the node has the key with which it proves to programs that their
// seats are genuine.
func startProvingNode(t *testing.T, options ...clusterOption) *testCluster {
	t.Helper()
	s := startCluster(t, append(options, withNodes(1))...)
	s.awaitClusterKey(t)
	return s
}

// vendorClientConfig returns the SDK configuration of a program that has the public key of the test cluster's vendor built in.
func (s *testCluster) vendorClientConfig(t *testing.T) client.Config {
	cfg := s.sdkConfig()
	cfg.VendorKeys, cfg.RefuseForked, cfg.MarkFile = []string{s.Vendor.VerifierKey}, true, filepath.Join(t.TempDir(), "clusters.json")
	return cfg
}

// runProgramOnce checks a seat of "cad" out and in, as a program that has the given clusters in its address list.
func runProgramOnce(t *testing.T, cfg client.Config, session client.SessionConfig, sites ...*testCluster) error {
	cfg.Addresses, session.BorrowFolder = nil, cmp.Or(session.BorrowFolder, t.TempDir())
	for _, s := range sites {
		cfg.Addresses = append(cfg.Addresses, s.Address())
	}
	lic, err := client.Checkout(t.Context(), "cad", client.WithConfig(cfg), client.WithSession(session))
	if err != nil {
		return err
	}
	return lic.CheckIn(t.Context())
}

// postWithNonce sends the agent a request on behalf of the test process. The request has a new nonce, which the cluster includes
// in its signed proof that the seat is genuine.
func (a *agentProcess) postWithNonce(t *testing.T, path, fields string) (body []byte, nonce string) {
	t.Helper()
	nonce = proof.NewNonce()
	resp, err := a.http.Post("http://agent"+path, "application/json", strings.NewReader(fmt.Sprintf(`{%s"pid":%d,"nonce":%q}`, fields, os.Getpid(), nonce)))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s %v", path, body, err)
	}
	return body, nonce
}

// A program has one CA and one access token, so tests that give a program two clusters turn TLS and authentication off.

// A customer has created a key in the vendor's name and made a cluster trust it. Programs must reject that cluster's seats
// online, offline and through the agent. The same steps must succeed on a cluster with the vendor's real license.
func TestSDKRejectsForgedLicenseOnlineOfflineAndThroughAgent(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	honest, forged := startProvingNode(t, plain(), withFeatures(borrowableFeature("cad"))), startProvingNode(t, plain(), withFeatures(borrowableFeature("cad")))
	cfg := honest.vendorClientConfig(t)
	if err := runProgramOnce(t, cfg, client.SessionConfig{}, forged, honest); err != nil {
		t.Errorf("with both clusters in the address list: %v", err)
	}
	verifier, err := proof.NewVerifier(cfg.VendorKeys, false)
	if err != nil {
		t.Fatal(err)
	}
	behind := verify.Program{Verifier: verifier, Holder: offline.Holder{User: "ann", Host: "ws1"}, Item: lease.Item{Feature: "cad"}}
	for s, verdict := range map[*testCluster]lease.Reason{honest: "", forged: lease.NotGenuine} {
		expect := func(what string, want lease.Reason, err error) {
			t.Helper()
			got := client.ReasonOf(err)
			if r, ok := err.(*lease.Refusal); ok {
				got = r.Reason
			}
			if got != want || want == "" && err != nil {
				t.Errorf("%s: got %v, want %q", what, err, want)
			}
		}
		expect("online", verdict, runProgramOnce(t, cfg, client.SessionConfig{}, s))
		s.waitInUse(t, "cad", 0)

		a := s.startAgent(t)
		const cad = `"feature":"cad","user":"ann",`
		checkin := func() { a.mustRequest(t, "/v1/checkin", fmt.Sprintf(`{"pid":%d}`, os.Getpid())) }
		body, nonce := a.postWithNonce(t, "/v1/checkout", cad)
		seat, err := behind.Checkout(body, nonce, time.Now())
		expect("behind the agent", verdict, err)
		_, err = behind.Checkout(body, proof.NewNonce(), time.Now())
		expect("replayed", lease.NotGenuine, err)
		_, err = behind.Checkout([]byte(`{"valid":true,"leases":[{"feature":"cad","valid":true}]}`), nonce, time.Now())
		expect("a response without a proof", lease.NotGenuine, err)
		body, nonce = a.postWithNonce(t, "/v1/renew", "")
		expect("renewed", verdict, behind.Renewal(seat, body, nonce, time.Now()))
		checkin()

		if code, _, stderr := s.cli(t, "borrow", "cad", "--for", "2000h", "--user", "ann", "--host", "ws1", "--folder", a.borrowDir()); code != 0 {
			t.Fatal(stderr)
		}
		s.Nodes[0].Kill()
		expect("offline", verdict, runProgramOnce(t, cfg, client.SessionConfig{BorrowFolder: a.borrowDir(), Principal: lease.Principal{User: "ann", Host: "ws1"}}, s))
		body, nonce = a.postWithNonce(t, "/v1/checkout", cad)
		seat, err = behind.Checkout(body, nonce, time.Now())
		expect("offline behind the agent", verdict, err)
		a.signal(os.Kill)
		a.exitCode()
		a.launch(t)
		body, nonce = a.postWithNonce(t, "/v1/renew", "")
		expect("offline after the agent's restart", verdict, behind.Renewal(seat, body, nonce, time.Now()))
		checkin()
	}
}

func TestSDKDetectsTwoCopiesOfOneCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	first := startProvingNode(t, plain(), withFeatures(borrowableFeature("cad")))
	if err := first.Stop(); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "copy")
	if out, err := exec.Command("cp", "-a", first.Dir, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	one, other := startProvingNode(t, plainIn(first.Dir)), startProvingNode(t, plainIn(dir))
	for _, order := range [][2]*testCluster{{one, other}, {other, one}} {
		cfg := first.vendorClientConfig(t)
		if err := runProgramOnce(t, cfg, client.SessionConfig{}, order[0]); err != nil {
			t.Fatal(err)
		}
		if err := runProgramOnce(t, cfg, client.SessionConfig{}, order[1]); !errors.Is(err, client.ErrForked) {
			t.Errorf("the next run, against the other copy: %v", err)
		}
		order[1].waitInUse(t, "cad", 0)
		var reported error
		cfg.RefuseForked, cfg.OnForked = false, func(err error) { reported = err }
		if err := runProgramOnce(t, cfg, client.SessionConfig{}, order[1]); err != nil || !errors.Is(reported, client.ErrForked) {
			t.Errorf("a program that does not refuse: %v, reported %v", err, reported)
		}
	}
}

// The SDK must never report a single cluster as copied or rolled back, even across a leader kill and a restore. Concurrent
// sessions share one stream, so their responses can arrive out of order.
func TestSDKNeverReportsAClusterAsClonedAfterALeaderKillOrRestore(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const sessions = 8
	s := startCluster(t, withFeatures(unsharedFeature("cad", sessions, longGraceProfile)))
	s.awaitClusterKey(t)
	cfg := s.vendorClientConfig(t)
	cfg.CallTimeout = waitTimeout
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	busy := func(meanwhile func()) {
		var wg sync.WaitGroup
		defer wg.Wait()
		for range sessions {
			wg.Go(func() {
				session, err := c.OpenSession(t.Context(), client.SessionConfig{})
				for i := 0; i < 20 && err == nil; i++ {
					var leases []*client.Lease
					if leases, err = session.Checkout(t.Context(), client.Item{Feature: "cad"}); err == nil {
						err = leases[0].CheckIn(t.Context())
					}
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		meanwhile()
	}
	// Check out a seat before the backup. A cluster refuses new checkouts right after a restore, so the test will resume this
	// seat's session to check that the SDK still trusts the cluster.
	s.applyLicense(t, "more", "feature: mesh\nversion: 1.0\ncount: 1\nexpiry: never\nserial: more-1\n")
	state := client.SessionConfig{StateFile: filepath.Join(t.TempDir(), "state")}
	session, err := c.OpenSession(t.Context(), state)
	if err != nil {
		t.Fatal(err)
	}
	mustCheckout(t, session, "mesh", 1)
	var backup bytes.Buffer
	if err := s.conn.Client.SaveSnapshot(t.Context(), &backup); err != nil {
		t.Fatal(err)
	}
	busy(func() {})
	busy(s.leader(t).Kill)
	session.Suspend()
	if _, err := s.conn.Client.RestoreSnapshot(t.Context(), bytes.NewReader(backup.Bytes()), false); err != nil {
		t.Fatal(err)
	}
	if session, err = c.OpenSession(t.Context(), state); err != nil || len(session.Leases()) != 1 {
		t.Errorf("the seat is not adopted after the restore: %v", err)
	}
}

func TestClientOfTwoClustersUsesTheOneThatHasTheFeature(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	ours, theirs := startProvingNode(t, plain(), withFeatures(borrowableFeature("cad"))), startProvingNode(t, plain(), withFeatures(borrowableFeature("mesh")))
	both := []string{ours.Address(), theirs.Address()}
	env := map[string]string{"SEATKEEPER_ADDR": strings.Join(both, ","), "SEATKEEPER_BORROW_FOLDER": t.TempDir()}
	state := " --state " + filepath.Join(t.TempDir(), "state")
	for _, line := range []string{"run mesh -- true", "checkout mesh" + state, "renew" + state, "checkin" + state, "borrow mesh --for 1h", "run mesh -- true", "return mesh"} {
		if code, _, stderr := run(t, env, strings.Fields(line)...); code != 0 {
			t.Errorf("%s: %s", line, stderr)
		}
	}
	lic, err := client.Checkout(t.Context(), "cad", client.WithConfig(client.Config{Addresses: both}), client.WithSession(client.SessionConfig{BorrowFolder: t.TempDir()}))
	if err != nil {
		t.Fatal(err)
	}
	defer lic.Close()
	turns := func(want client.State) {
		eventually(t, "the lease to be "+want.String(), func() error {
			if got := lic.State(); got != want {
				return fmt.Errorf("it is %v %s", got, lic.Reason())
			}
			return nil
		})
	}
	ours.Nodes[0].Kill()
	turns(client.Expiring)
	if err := ours.Start(); err != nil {
		t.Fatal(err)
	}
	turns(client.Active)
}
