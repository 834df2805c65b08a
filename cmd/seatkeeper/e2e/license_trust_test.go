//go:build linux

package e2e

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

func TestLicenseTrustCommandMakesAllNodesTrustAVendorKey(t *testing.T) {
	t.Parallel()
	s := startCluster(t)
	admin := s.adminEnv(s.follower(t))
	says := func(code int, env map[string]string, want string, args ...string) string {
		t.Helper()
		out, stderr := runExpecting(t, code, env, args...)
		if !strings.Contains(out+stderr, want) {
			t.Fatalf("seatkeeper %s does not say %q:\n%s%s", strings.Join(args, " "), want, out, stderr)
		}
		return out + stderr
	}
	trustsNothing := func() {
		t.Helper()
		if out, _ := runExpecting(t, 0, admin, "license", "keys"); strings.Contains(out, "+") {
			t.Fatalf("a key is trusted:\n%s", out)
		}
	}
	signer, key, _ := license.GenerateKey("acme")
	_, otherKey, _ := license.GenerateKey("acme")
	id, _ := license.KeyID(key)
	sign := func(name, from, to string) string {
		document := dev.SampleLicense(name, "acme", []dev.SampleFeature{sampleFeature("cad", 10, longGraceProfile)}, time.Now().AddDate(0, 0, -1))
		file, err := license.Sign([]byte(strings.Replace(string(document), from, to, 1)), signer)
		if err != nil {
			t.Fatal(err)
		}
		return clitest.WriteFile(t, name+".lic", string(file))
	}
	file := sign("L-1", "", "")
	notepad := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(key + "\r\n")) {
		notepad = append(notepad, byte(unit), byte(unit>>8))
	}
	keyFile := clitest.WriteFile(t, "acme.verifier.key", string(notepad))

	says(77, admin, "seatkeeper license trust acme.verifier.key", "license", "apply", file)
	if _, r := clitest.RunDoctor(t, admin, file); !clitest.HasFinding(r, doctor.LevelFail, "licence/file", id, "license trust") {
		t.Errorf("doctor does not report the untrusted key: %+v", r.Findings)
	}
	says(77, admin, "nothing changed", "license", "apply", file, "--trust", otherKey)
	says(77, admin, "cluster", "license", "apply", sign("L-2", "cluster: any", "cluster: elsewhere"), "--trust", key)
	says(0, admin, "would be installed", "license", "apply", file, "--trust", key, "--dry-run")
	for _, private := range []string{signer, clitest.WriteFile(t, "acme.signer.key", signer+"\n")} {
		for _, args := range [][]string{{"license", "trust"}, {"license", "untrust"}, {"license", "apply", file, "--trust"}} {
			if text := says(1, admin, "private signing key", append(args, private)...); strings.Contains(text, signer[len(signer)-20:]) {
				t.Errorf("%v prints the private key", args)
			}
		}
	}
	for _, scope := range [][]string{{"--role", "operator"}, {"--role", "vendor", "--vendor", "acme"}, {"--role", "admin", "--tenant", "default"}} {
		env := s.envWithToken(s.newToken(t, scope...))
		says(77, env, "may not make", "license", "trust", key)
		says(77, env, "may not make", "license", "untrust", key)
		says(77, env, "may not make", "license", "apply", file, "--trust", key)
	}
	trustsNothing()

	says(0, admin, "key "+id+" is now trusted", "license", "apply", file, "--trust", keyFile)
	says(0, admin, "already installed", "license", "apply", file, "--trust", key)
	says(0, admin, "already trusted", "license", "trust", key)
	if out, _ := runExpecting(t, 0, admin, "license", "keys"); !strings.HasSuffix(strings.Join(strings.Fields(out), " "), "acme "+id+" cluster "+key) {
		t.Errorf("license keys:\n%s", out)
	}
	if _, r := clitest.RunDoctor(t, admin, "--config", s.Nodes[0].Config, file); !clitest.HasFinding(r, doctor.LevelOK, "licence/file", "can be applied", "") {
		t.Errorf("doctor does not accept the file: %+v", r.Findings)
	}

	backup := filepath.Join(t.TempDir(), "backup")
	runExpecting(t, 0, admin, "snapshot", "save", backup)
	says(0, admin, "1 installed license", "license", "untrust", id)
	says(2, admin, "not trusted", "license", "untrust", keyFile)
	says(0, admin, "L-1", "license", "list")
	renewal := sign("L-1", "count: 10", "count: 20")
	says(77, admin, "does not trust", "license", "apply", renewal, "--replace")
	says(2, admin, "add --replace", "license", "apply", renewal, "--trust", key)
	runExpecting(t, 0, admin, "snapshot", "restore", backup, "--yes")
	trustsNothing()

	if err := s.Stop(); err != nil {
		t.Fatal(err)
	}
	s = startCluster(t)
	admin = s.adminEnv(s.follower(t))
	says(0, admin, "also trusts these vendor keys from the backup: "+id, "snapshot", "restore", backup, "--yes", "--force-cluster-id")
	runExpecting(t, 0, admin, "license", "apply", renewal, "--replace")
}

// largeRequest is a number of bytes that exceeds what a client sends for its TLS handshake and a few small requests.
const largeRequest = 16 << 10

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// loseFirstLargeResponse starts a TCP proxy to a node. The first connection that carries a large request gets no further
// responses, and is sent to the returned channel so that the test can close it.
func loseFirstLargeResponse(t *testing.T, node *dev.Node) (address string, muted <-chan net.Conn) {
	// The proxy listens on the node's IP address, so that the node's certificate is also valid for the proxy.
	l, err := net.Listen("tcp", hostPort(ipOf(node), 0))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	first := make(chan net.Conn, 1)
	var chosen atomic.Bool
	relay := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", node.API)
		if err != nil {
			return
		}
		defer server.Close()
		var mute atomic.Bool
		go io.Copy(writerFunc(func(p []byte) (int, error) {
			if mute.Load() {
				return len(p), nil
			}
			return client.Write(p)
		}), server)
		if _, err := io.CopyN(server, client, largeRequest); err == nil && chosen.CompareAndSwap(false, true) {
			mute.Store(true)
			first <- client
		}
		_, _ = io.Copy(server, client)
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go relay(client)
		}
	}()
	return l.Addr().String(), first
}

func TestLicenseApplyThroughAFollowerSurvivesALostResponse(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	zeta := newKeyPair(t, "zeta")
	s := startCluster(t)
	s.mustSucceed(t, "license", "trust", zeta.public)
	text := "seatkeeper-license/1\nlicense: zeta-1\nvendor: zeta\ntenant: lab\ncluster: any\nissued: 2026-01-01\n"
	for i := 0; len(text) < largeRequest; i++ {
		text += fmt.Sprintf("\nfeature: f%d\nversion: 1.0\ncount: 3\nexpiry: never\nserial: z%[1]d\n", i)
	}
	document := writeTempFile(t, "zeta.txt", text)
	runExpecting(t, 0, nil, "license", "sign", document, "--key", zeta.signerFile, "--out", document+".lic")

	address, muted := loseFirstLargeResponse(t, s.follower(t))
	env := s.adminEnv()
	env["SEATKEEPER_ADDR"], env["SEATKEEPER_FORWARD"] = "https://"+address, "true"
	apply := start(t, environment(env), "license", "apply", document+".lic")
	eventually(t, "the license to be installed", func() error {
		if _, free, stderr := s.cli(t, "free", "f0", "--tenant", "lab"); free != "3\n" {
			return fmt.Errorf("free prints %q: %s", free, stderr)
		}
		return nil
	})
	(<-muted).Close()
	if code := apply.exitCode(); code != 0 || apply.stderr.String() != "license zeta-1 of tenant lab is already installed; unchanged\n" {
		t.Errorf("exit code %d: %s", code, apply.stderr.String())
	}
}
