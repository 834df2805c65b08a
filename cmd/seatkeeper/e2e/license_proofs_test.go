//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// provedFeature is a license entry with one seat, whose lease outlasts a test without heartbeats.
const provedFeature = "feature: proved\nversion: 1\ncount: 1\nexpiry: 2099-12-31\nserial: proved\nprofile: wan\nborrow: 24h\n"

// verifyingProgram simulates a vendor's program that uses the JSON API. It has the vendor's public key built in, and verifies the
// cluster's proof that its seat comes from a genuine license.
type verifyingProgram struct {
	*webSession
	verifier *proof.Verifier
	marks    map[string]proof.Mark
}

func (s *testCluster) newVerifyingProgram(t *testing.T, user string, requireBound bool) *verifyingProgram {
	t.Helper()
	verifier, err := proof.NewVerifier([]string{string(readAll(t, filepath.Join(s.Dir, "vendor.verifier.key")))}, requireBound)
	if err != nil {
		t.Fatal(err)
	}
	return &verifyingProgram{s.newWebSession(t, user, nil), verifier, map[string]proof.Mark{}}
}

// startVerifyingProgram installs a license that is bound to the cluster, and returns a program that holds its seat.
func (s *testCluster) startVerifyingProgram(t *testing.T) *verifyingProgram {
	t.Helper()
	s.mustSucceed(t, "license", "apply", "--trust", s.Vendor.VerifierKey, s.signForCluster(t, s.licenseRequest(t), s.Vendor.SignerFile, "bought", provedFeature))
	p := s.newVerifyingProgram(t, "prover", true)
	if err := p.checkoutWithProof(t, 0); err != nil {
		t.Fatal(err)
	}
	return p
}

func (s *testCluster) licenseRequest(t *testing.T) string {
	t.Helper()
	code, request, stderr := s.cli(t, "license", "request")
	if code != cli.ExitOK {
		t.Fatal(stderr)
	}
	return request
}

// signForCluster signs a license that is bound to the cluster named in a license request file, and returns the license's file
// name.
func (s *testCluster) signForCluster(t *testing.T, request, keyFile, id, blocks string) string {
	t.Helper()
	document := writeTempFile(t, id+".txt", "seatkeeper-license/1\nlicense: "+id+"\nvendor: "+s.Vendor.Name+
		"\ntenant: default\ncustomer: Miller & Sons\ncluster: any\nissued: 2026-01-01\n\n"+blocks)
	s.mustSucceed(t, "license", "sign", document, "--key", keyFile, "--for", writeTempFile(t, "request.txt", request), "--out", document+".lic")
	return document + ".lic"
}

func (p *verifyingProgram) checkoutWithProof(t *testing.T, queueMs uint32) error {
	t.Helper()
	req := p.checkoutRequest(&pb.Item{Feature: "proved"})
	req.Nonce, req.QueueMs = proof.NewNonce(), queueMs
	var answer pb.CheckoutResponse
	if r := p.do(t, "/v1/checkout", req, &answer); r != nil {
		return &lease.Refusal{Reason: lease.Reason(r.Reason), Message: r.Message}
	}
	return p.verifyProof(answer.Proof, req.Nonce, answer.Leases[0])
}

func (p *verifyingProgram) renewWithProof(t *testing.T) error {
	t.Helper()
	req := &pb.RenewRequest{SessionId: p.id, SessionSecret: p.secret, Nonce: proof.NewNonce(), KnownLicenses: p.verifier.Known()}
	var answer pb.RenewResponse
	if r := p.do(t, "/v1/renew", req, &answer); r != nil || len(answer.Leases) != 1 {
		t.Fatalf("the program has lost its seat: %+v, %v", r, &answer)
	}
	return p.verifyProof(answer.Proof, req.Nonce, answer.Leases[0])
}

// mustRenewWithProof checks that the seat is still held and genuine, and that the cluster was not copied or rolled back.
func (p *verifyingProgram) mustRenewWithProof(t *testing.T) {
	t.Helper()
	if err := p.renewWithProof(t); err != nil {
		t.Fatal(err)
	}
}

func (p *verifyingProgram) verifyProof(got *pb.Proof, nonce string, l *pb.Lease) error {
	st, err := p.verifier.Open(proof.Proof{Statement: got.GetStatement(), Licences: got.GetLicenses()}, nonce)
	if err != nil {
		return err
	}
	want := proof.Want{Ref: lease.Ref{ID: lease.ID(l.Id), Token: lease.Token(l.FencingToken)}, Item: lease.Item{Feature: "proved"}, Session: p.id}
	if _, err := p.verifier.Check(st, want, time.Now()); err != nil {
		return err
	}
	mark := p.marks[st.Key]
	p.marks[st.Key], err = mark.Next(mark, st.Position)
	return err
}

func (p *verifyingProgram) borrowWithProof(t *testing.T) error {
	t.Helper()
	var answer pb.BorrowResponse
	req := &pb.BorrowRequest{Feature: "proved", TermMs: 24 * 3600 * 1000, Host: "laptop", SessionId: p.id, SessionSecret: p.secret, Prove: true}
	if r := p.do(t, "/v1/borrow", req, &answer); r != nil {
		t.Fatalf("borrow: %+v", r)
	}
	_, _, err := p.verifier.Borrowed(answer.Token, proof.Proof{Statement: answer.Proof.GetStatement(), Licences: answer.Proof.GetLicenses()})
	return err
}

func wantRefusalReason(t *testing.T, what string, err error, reason lease.Reason) {
	t.Helper()
	if r, ok := errors.AsType[*lease.Refusal](err); !ok || r.Reason != reason {
		t.Errorf("%s: %v, want %s", what, err, reason)
	}
}

// A customer who bought one seat creates a key in the vendor's name, makes the cluster trust it, and signs a license for a
// million seats. The vendor's program must reject those seats, and still accept the purchased one.
func TestSignedResponsesLetAProgramDetectAForgedLicense(t *testing.T) {
	t.Parallel()
	own := filepath.Join(t.TempDir(), "own")
	s := startCluster(t, withNodes(1))
	s.mustSucceed(t, "license", "keygen", s.Vendor.Name, "--out", own)
	s.mustSucceed(t, "license", "trust", own+".verifier.key")
	first, ann := s.startVerifyingProgram(t), s.newVerifyingProgram(t, "ann", true)
	if _, out, _ := s.cli(t, "leases"); !strings.Contains(out, "bought") || !strings.Contains(out, "Miller & Sons") {
		t.Errorf("leases does not show the seat's license and customer:\n%s", out)
	}
	if _, out, _ := s.cli(t, "doctor"); !strings.Contains(out, "bought") || strings.Contains(out, "bound to cluster") {
		t.Errorf("doctor does not accept a license that is bound to this cluster:\n%s", out)
	}
	wait := ann.checkoutRequest(&pb.Item{Feature: "proved"})
	wait.QueueMs = 600_000
	if _, err := s.conn.Seats.Checkout(t.Context(), wait); client.ReasonOf(err) != lease.InQueue {
		t.Fatalf("a second checkout of the only seat is not queued: %v", err)
	}
	first.checkin(t)
	if err := ann.checkoutWithProof(t, wait.QueueMs); err != nil {
		t.Fatalf("collecting the seat from the queue: %v", err)
	}

	million := strings.NewReplacer("count: 1", "count: 1000000", "serial: proved", "serial: more").Replace(provedFeature)
	elsewhere := s.signForCluster(t, string(license.Request(license.KeyName(make([]byte, 32)), "other")), s.Vendor.SignerFile, "elsewhere", million)
	if code, _, stderr := s.cli(t, "license", "apply", elsewhere); code == cli.ExitOK || !strings.Contains(stderr, "license request") || strings.Count(stderr, "\n") != 1 {
		t.Errorf("a license for another cluster: %d, %s", code, stderr)
	}
	s.mustSucceed(t, "license", "apply", s.signForCluster(t, s.licenseRequest(t), own+".signer.key", "a-printed", million))
	bob := s.newVerifyingProgram(t, "bob", false)
	wantRefusalReason(t, "a forged seat", bob.checkoutWithProof(t, 0), lease.NotGenuine)
	wantRefusalReason(t, "a forged seat, borrowed", bob.borrowWithProof(t), lease.NotGenuine)
	if err := errors.Join(ann.renewWithProof(t), ann.borrowWithProof(t)); err != nil {
		t.Errorf("the purchased seat: %v", err)
	}
}

// A program detects that its cluster was replaced by a copy of the data directory. The copy has a higher Raft index than the
// program has seen, so a comparison of indexes alone would not detect it.
func TestSignedResponsesLetAProgramDetectAClonedCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1))
	program, n := s.startVerifyingProgram(t), s.Nodes[0]
	n.Kill()
	mustExec(t, "cp", "-a", n.Dir, n.Dir+".copy")
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	program.mustRenewWithProof(t)
	seen, _ := program.renew(t)

	n.Kill()
	if err := errors.Join(os.RemoveAll(n.Dir), os.Rename(n.Dir+".copy", n.Dir), n.Start()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the copy to pass the original's Raft index", func() error {
		if now, _ := program.renew(t); now.RaftIndex <= seen.RaftIndex {
			return errors.New("it is behind")
		}
		return nil
	})
	wantRefusalReason(t, "a heartbeat to the copy", program.renewWithProof(t), lease.Forked)

	// Programs reject a cluster that runs on a copied data directory. The error message recommends saving and restoring a backup,
	// so check that doing so fixes the problem.
	backup := filepath.Join(t.TempDir(), "backup")
	s.mustSucceed(t, "snapshot", "save", backup)
	s.mustSucceed(t, "snapshot", "restore", "--yes", backup)
	program.mustRenewWithProof(t)
}

// BenchmarkCheckoutProof measures how much the signed proof of a genuine seat adds to the latency of a checkout. A client that
// checks proofs alternates with one that does not, so that both see the same load on the machine.
//
//	go test ./cmd/seatkeeper/e2e -run '^$' -bench CheckoutProof -benchtime 3000x
func BenchmarkCheckoutProof(b *testing.B) {
	// TLS is off, because it would add to the latency both with and without proofs.
	s := startCluster(b, plain(), withFeatures(unsharedFeature("cad", 1, lease.DefaultProfile)))
	var sessions [2]*client.Session
	for i, keys := range [][]string{nil, {string(readAll(b, filepath.Join(s.Dir, "vendor.verifier.key")))}} {
		c, err := client.New(client.Config{Addresses: config.SplitList(s.Address()), VendorKeys: keys, MarkFile: filepath.Join(s.Dir, "marks.json")})
		if err != nil {
			b.Fatal(err)
		}
		defer c.Close(context.Background())
		if sessions[i], err = c.OpenSession(b.Context(), client.SessionConfig{}); err != nil {
			b.Fatal(err)
		}
	}
	var took [2][]time.Duration
	for b.Loop() {
		for i, session := range sessions {
			began := time.Now()
			held := mustCheckout(b, session, "cad", 1)
			took[i] = append(took[i], time.Since(began))
			if err := held.Close(); err != nil {
				b.Fatal(err)
			}
		}
	}
	slices.Sort(took[0])
	slices.Sort(took[1])
	for _, percentile := range []int{50, 90, 99} {
		at := len(took[0]) * percentile / 100
		b.ReportMetric(float64(took[0][at]), fmt.Sprintf("ns-p%d-plain", percentile))
		b.ReportMetric(float64(took[1][at]), fmt.Sprintf("ns-p%d-proof", percentile))
	}
}
