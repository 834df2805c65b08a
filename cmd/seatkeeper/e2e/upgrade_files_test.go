//go:build linux

package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/internal/filelock"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// testdata/released has one subdirectory per release, with files that the release wrote. Its README explains how to add one.
const (
	releasedDir = "testdata/released"
	// releasedSet is the subdirectory of testdata/released to which the flag -released writes this release's files.
	releasedSet = "v10"
)

var writeReleased = flag.Bool("released", false, "write the set of files of this release (see testdata/released); never over an existing one")

// releasedProfile has a short TTL, so that the tests need not wait. Its grace period outlasts the start of a server on a busy
// machine. The leases in testdata/released do not age, because cluster time stops while no server is running.
var releasedProfile = lease.Profile{Lifespan: 20 * time.Second, Grace: 10 * time.Minute}

var releasedFeatures = []dev.SampleFeature{
	{Name: "cad", Version: "2026.0", Count: 10, Profile: formatProfile(releasedProfile) + "\nshare: none", Borrow: "168h"},
	{Name: "mesh", Version: "1.0", Count: 2, Profile: "default"},
	{Name: "gis/map", Version: "1.0", Count: 2, Profile: "default\n#@attribute: SN=4711"},
}

const releasedPolicy = `# Agreed with the design team.
groups:
  - {name: designers, members: [ann, "con-*"]}
reserve:
  - {feature: mesh, group: designers, seats: 1}
max:
  - {feature: "gis/map:SN=4711", vendor: acme, per: user, seats: 1}
`

// withReleasedFiles runs one node in a directory that may contain the data of an earlier release, which was written without TLS
// and access tokens.
func withReleasedFiles(dir string) []clusterOption {
	return []clusterOption{plainIn(dir), withNodes(1), withFrequentSnapshots(), withConfig(func(c *config.Config) {
		// The usage history stored in testdata/released must never expire.
		c.History.RecordDays, c.History.SummaryDays = 36600, 36600
	})}
}

// The current build must read the files of every release. A server must start from each archived data directory, whichever Raft
// log store wrote it, and clients must resume their sessions from the archived state files.
func TestFilesWrittenByEarlierReleasesAreReadable(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	sets, err := filepath.Glob(filepath.Join(releasedDir, "v*"))
	if err != nil || len(sets) == 0 {
		t.Fatalf("no sets in %s: %v", releasedDir, err)
	}
	for _, set := range sets {
		t.Run(filepath.Base(set)+"/files", func(t *testing.T) { readReleasedFiles(t, set) })
		if versionOfSet(set) >= 5 {
			t.Run(filepath.Base(set)+"/init", func(t *testing.T) { serveInitializedHost(t, set) })
		}
		if versionOfSet(set) >= 10 {
			t.Run(filepath.Base(set)+"/backup", func(t *testing.T) {
				s := startCluster(t, withReleasedFiles(t.TempDir())...)
				s.mustSucceed(t, "snapshot", "restore", "--yes", filepath.Join(set, "backup.snap"), "--force-cluster-id")
				s.readReportsOfVersion10(t)
			})
		}
		dirs, err := filepath.Glob(filepath.Join(set, "*.tar.gz"))
		if err != nil || len(dirs) == 0 {
			t.Fatalf("no data directory in %s: %v", set, err)
		}
		for _, dir := range dirs {
			store := strings.TrimSuffix(filepath.Base(dir), ".tar.gz")
			t.Run(filepath.Base(set)+"/"+store, func(t *testing.T) { checkReleasedDataDir(t, set, store) })
		}
	}
}

// checkReleasedDataDir starts a server on a data directory that an earlier release wrote, and checks that the server resumes with
// the stored state.
func checkReleasedDataDir(t *testing.T, set, store string) {
	dir := t.TempDir()
	unpack(t, filepath.Join(set, store+".tar.gz"), dir)
	s := startCluster(t, append(withReleasedFiles(dir), withoutWaiting())...)
	s.connect(t)
	if first := s.firstStatus(t); first.LogVersion < oldestServedLogVersion {
		t.Errorf("the node serves at log version %d, want at least %d", first.LogVersion, oldestServedLogVersion)
	}
	s.waitReady(t)

	st := s.status(t)
	if st.ClusterId == "" || st.Leases < 3 || st.Nodes[0].LogVersion < 1 {
		t.Errorf("unexpected status after the start: %v", st)
	}
	// Only the test data of release v3 and later has this file.
	if request, err := os.ReadFile(filepath.Join(dir, "request.txt")); err == nil {
		if key, err := license.ParseRequest(request); err != nil || key != st.ClusterKey {
			t.Errorf("the cluster key is %q, was %q, %v", st.ClusterKey, key, err)
		}
	}
	if versionOfSet(set) >= 4 {
		s.readVersion4(t)
	}
	if versionOfSet(set) >= 5 {
		s.readVersion5(t)
	}
	if versionOfSet(set) >= 6 {
		s.readVersion6(t)
	}
	if versionOfSet(set) >= 7 {
		s.readVersion7(t)
	}
	if versionOfSet(set) >= 8 {
		s.readVersion8(t)
	}
	if versionOfSet(set) >= 9 {
		s.readVersion9(t)
	}
	if versionOfSet(set) >= 10 {
		s.readVersion10(t)
	}
	states := map[string]int{}
	for _, l := range s.leases(t, "cad") {
		states[l.State]++
	}
	if states["borrowed"] != 1 || states["active"]+states["expiring"] != 2 {
		t.Errorf("leases of cad: %v", states)
	}
	var policy, licenses bytes.Buffer
	for _, x := range []struct {
		into *bytes.Buffer
		args []string
		want string
	}{
		{&policy, []string{"policy", "show", "-o", "json"}, `"designers"`},
		{&licenses, []string{"license", "list", "-o", "json"}, `"2026.0"`},
		{&bytes.Buffer{}, []string{"token", "list", "-o", "json"}, `"tokens": []`},
		{&bytes.Buffer{}, []string{"usage", "-o", "json"}, `"mesh"`},
		{&bytes.Buffer{}, []string{"denials", "-o", "json"}, `"nothing"`},
	} {
		code, out, stderr := s.cli(t, x.args...)
		if code != cli.ExitOK || !strings.Contains(out, x.want) {
			t.Errorf("seatkeeper %v: %d, %s%s", x.args, code, out, stderr)
		}
	}

	// The first sets have their usage history in files that the node migrates to its database.
	eventually(t, "the deletion of the old history files", func() error {
		usage, _ := filepath.Glob(filepath.Join(s.Nodes[0].Dir, "history", "*.rec"))
		denials, _ := filepath.Glob(filepath.Join(s.Nodes[0].Dir, "history", "denials", "*.rec"))
		if left := append(usage, denials...); len(left) > 0 {
			return fmt.Errorf("%v", left)
		}
		return nil
	})
	s.checkJSONContains(t, map[string][]string{"usage --feature mesh": {`"bob"`, `"ws-2"`}, "denials --feature nothing": {`"bob"`, `"ws-2"`}})

	// Clients must be able to resume their sessions from the state files that the earlier release wrote.
	state := filepath.Join(dir, "sdk.json")
	if versionOfSet(set) >= 9 {
		makeOriginal(t, state)
	}
	c, err := client.New(client.Config{Addresses: []string{s.Address()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.WithoutCancel(t.Context()))
	session, err := c.OpenSession(t.Context(), client.SessionConfig{Principal: lease.Principal{User: "ann", Host: "ws-1"}, StateFile: state})
	if err != nil {
		t.Fatal(err)
	}
	if held := session.Leases(); len(held) != 1 {
		t.Errorf("the session from the SDK's state file holds %v", held)
	}
	if code, out, stderr := s.cli(t, "renew", "--state", filepath.Join(dir, "steps.json"), "-o", "json"); code != cli.ExitOK || strings.Count(out, `"fencing_token"`) != 1 {
		t.Errorf("renew with the CLI's state file: %d %s%s", code, out, stderr)
	}
	if code, _, stderr := s.cli(t, "return", "--all", "--folder", filepath.Join(dir, "borrowed")); code != cli.ExitOK {
		t.Errorf("the borrowed seat cannot be returned: %s", stderr)
	}
	s.checkout(t, "mesh", "con-eve", "ws-9")
	if code, _, stderr := s.cli(t, "snapshot", "restore", "--yes", filepath.Join(set, "backup.snap"), "--force-cluster-id"); code != cli.ExitOK {
		t.Errorf("the backup cannot be restored: %s", stderr)
	}
}

// makeOriginal gives an unpacked state file a lock file, and records that file's identity in it. An archive cannot keep an
// inode, and the SDK does not resume the session of a copy.
func makeOriginal(t *testing.T, state string) {
	t.Helper()
	lock, err := os.Create(state + ".lock")
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	identity, err := json.Marshal(filelock.Identify(lock))
	if err != nil {
		t.Fatal(err)
	}

	recorded := regexp.MustCompile(`"lock":\{[^}]*\}`)
	if err := os.WriteFile(state, recorded.ReplaceAll(readAll(t, state), append([]byte(`"lock":`), identity...)), 0o600); err != nil {
		t.Fatal(err)
	}
}

// oldestServedLogVersion is the oldest version whose rules may decide a request. Older rules are only for replaying the log.
const oldestServedLogVersion = 9

// firstStatus returns the first status that the only node serves. It polls without the SDK, whose pauses between attempts could
// hide that response.
func (s *testCluster) firstStatus(t *testing.T) *pb.StatusResponse {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for {
		body, err := s.tryGet(s.Nodes[0], "/v1/status")
		if err == nil {
			st := &pb.StatusResponse{}
			if err := protojson.Unmarshal([]byte(body), st); err != nil {
				t.Fatal(err)
			}
			return st
		}
		if ctx.Err() != nil {
			t.Fatal("the node serves no status: ", err)
		}
		elapse(t, 5*time.Millisecond)
	}
}

// readReleasedFiles checks those files of an earlier release that can be read without a server.
func readReleasedFiles(t *testing.T, set string) {
	features, licenses := len(releasedFeatures), 1
	if versionOfSet(set) < 4 {
		features--
	}
	if versionOfSet(set) >= 5 {
		licenses++
	}
	if versionOfSet(set) >= 6 {
		licenses++
	}
	if versionOfSet(set) >= 7 {
		licenses++
	}
	if versionOfSet(set) >= 8 {
		licenses++
	}
	if versionOfSet(set) >= 10 {
		licenses += 2
	}
	withoutTLS := map[string]string{"SEATKEEPER_INSECURE": "true"} // the changelog's step for such a node
	code, out, stderr := run(t, withoutTLS, "config", "validate", "--config", filepath.Join(set, "seatkeeper.yaml"))
	if code != cli.ExitOK {
		t.Errorf("the config: %s%s", out, stderr)
	}
	var backup struct{ Leases, Licenses int }
	_, out, stderr = run(t, nil, "snapshot", "inspect", filepath.Join(set, "backup.snap"), "-o", "json")
	if err := json.Unmarshal([]byte(out), &backup); err != nil || backup.Leases < 3 || backup.Licenses != licenses {
		t.Errorf("the backup: %s%s", out, stderr)
	}

	dir := t.TempDir()
	unpack(t, filepath.Join(set, "bolt.tar.gz"), dir)
	file, key := readAll(t, filepath.Join(dir, "floating.lic")), strings.TrimSpace(string(readAll(t, filepath.Join(dir, "vendor.verifier.key"))))
	l, err := license.Verify(file, []string{key})
	if err != nil || len(l.Entitlements) != features {
		t.Fatalf("the license: %+v, %v", l, err)
	}
	again, err := license.Parse(license.Format(l))
	again.Text = l.Text
	if err != nil || !reflect.DeepEqual(again, l) {
		t.Errorf("after formatting and parsing, the license is %+v, %v, was %+v", again, err, l)
	}

	seats, err := filepath.Glob(filepath.Join(dir, "borrowed", "*.seat.json"))
	if err != nil || len(seats) != 1 {
		t.Fatal(seats, err)
	}
	var kept struct {
		Token string      `json:"token"`
		Proof proof.Proof `json:"proof"`
	}
	if err := json.Unmarshal(readAll(t, seats[0]), &kept); err != nil {
		t.Fatal(err)
	}
	keys, err := offline.ParseKeys(readAll(t, filepath.Join(dir, "borrowed", "jwks.json")))
	if err != nil {
		t.Fatal(err)
	}
	claims, err := offline.Read(kept.Token, keys)
	if err != nil || claims.Feature != "cad" || claims.For(offline.Holder{User: "ann", Host: "ws-1"}) != nil ||
		claims.At(time.Unix(claims.IssuedAt, 0)) != nil || claims.At(claims.Until()) == nil {
		t.Errorf("the borrow token: %+v, %v", claims, err)
	}
	if l.Cluster != "" { // the test licenses of release v3 and later are bound to a cluster
		if err := json.Unmarshal(readAll(t, seats[0]+".proof"), &kept); err != nil {
			t.Fatal(err)
		}
		verifier, err := proof.NewVerifier([]string{key}, true)
		if err == nil {
			_, _, err = verifier.Borrowed(kept.Token, kept.Proof)
		}
		if err != nil {
			t.Errorf("the proof of the borrow token: %v", err)
		}
	}
	borrowed, err := client.BorrowedSeats(filepath.Join(dir, "borrowed"))
	if err != nil || len(borrowed) != 1 || borrowed[0].Claims.LeaseID != claims.LeaseID {
		t.Errorf("the directory of borrowed seats: %v, %v", borrowed, err)
	}
}

// The test writes sample files of the current release to testdata/released. It runs only with the flag -released.
func TestWriteReleasedFilesForCompatibilityTests(t *testing.T) {
	if !*writeReleased {
		t.Skip("run with -released to write the files of this release")
	}
	set := filepath.Join(releasedDir, releasedSet)
	if _, err := os.Stat(set); err == nil {
		t.Fatalf("%s is released and must not change; raise releasedSet", set)
	}
	if err := os.MkdirAll(set, 0o755); err != nil {
		t.Fatal(err)
	}
	code, settings, stderr := run(t, nil, "config", "init", "-")
	if code != cli.ExitOK {
		t.Fatal(stderr)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.WriteFile(filepath.Join(set, "seatkeeper.yaml"), []byte(settings), 0o644))
	dir := t.TempDir()
	s := startCluster(t, append(withReleasedFiles(dir), withConfig(func(c *config.Config) { c.History.DenialsMiB = 1 }))...)
	s.installLicense(t, releasedFeatures...)
	request, path := s.licenseRequest(t), filepath.Join(dir, "floating.lic")
	must(os.WriteFile(filepath.Join(dir, "request.txt"), []byte(request), 0o600))
	l, _, err := license.Inspect(readAll(t, path))
	must(err)
	l.Customer = "Miller & Sons"
	var binding license.Binding
	must(binding.Add([]byte(request)))
	bound, err := binding.Sign(license.Format(l), string(readAll(t, s.Vendor.SignerFile)))
	must(err)
	must(os.WriteFile(path, bound, 0o600))
	s.mustSucceed(t, "license", "apply", "--replace", path)
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", releasedPolicy))
	s.mustSucceed(t, "checkout", "mesh", "--user", "bob", "--host", "ws-2", "--state", filepath.Join(dir, "gone.json"))
	s.mustSucceed(t, "checkin", "--state", filepath.Join(dir, "gone.json"))
	if code, _, _ := s.cli(t, "checkout", "nothing", "--user", "bob", "--host", "ws-2"); code == cli.ExitOK {
		t.Fatal("the checkout of an unlicensed feature succeeded")
	}
	s.writeVersion4(t)
	s.writeVersion5(t)
	s.writeVersion6(t)
	s.writeVersion7(t)
	s.writeVersion8(t)
	s.writeVersion9(t)
	s.writeVersion10(t)
	s.forceSnapshot(t)
	s.mustSucceed(t, "checkout", "cad", "--user", "bob", "--host", "ws-2", "--state", filepath.Join(dir, "steps.json"))
	s.mustSucceed(t, "borrow", "cad", "--for", "2h", "--user", "ann", "--host", "ws-1", "--folder", filepath.Join(dir, "borrowed"))
	c, err := client.New(client.Config{Addresses: []string{s.Address()}})
	must(err)
	session, err := c.OpenSession(t.Context(), client.SessionConfig{Principal: lease.Principal{User: "ann", Host: "ws-1"}, StateFile: filepath.Join(dir, "sdk.json")})
	must(err)
	_, err = session.Checkout(t.Context(), client.Item{Feature: "cad"})
	must(err)
	s.mustSucceed(t, "snapshot", "save", filepath.Join(set, "backup.snap"))
	session.Suspend()
	s.Nodes[0].Kill() // the archived data directory must be in the state that a crash leaves
	<-s.Nodes[0].Exited
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_ = c.Close(ctx)
	must(pack(filepath.Join(set, "bolt.tar.gz"), dir))
	writeInitializedHost(t, set)
}

func versionOfSet(set string) int {
	version, _ := strconv.Atoi(strings.TrimPrefix(filepath.Base(set), "v"))
	return version
}

// forceSnapshot writes log entries until the node has taken a snapshot.
func (s *testCluster) forceSnapshot(t *testing.T) {
	t.Helper()
	for range config.MinSnapshotEntries + 100 {
		if _, err := s.conn.Seats.Renew(t.Context(), &pb.RenewRequest{SessionId: strings.Repeat("0", 31) + "1", SessionSecret: "none"}); client.ReasonOf(err) != lease.SessionUnknown {
			t.Fatal(err)
		}
	}
	eventually(t, "a snapshot", func() error {
		made, err := filepath.Glob(filepath.Join(s.Nodes[0].Dir, "snapshots", "*", "state.bin"))
		if err == nil && len(made) == 0 {
			err = fs.ErrNotExist
		}
		return err
	})
}

// excludedFromSet lists the files that pack omits: the vendor's private signing key, and files that no release reads.
var excludedFromSet = []string{"vendor.signer.key", "node-1.yaml", "node-1.log", "gone.json", "gone.json.lock", "sdk.json.lock", "node-1/lock"}

func pack(name, dir string) error {
	var out bytes.Buffer
	zip, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	if err != nil {
		return err
	}
	w := tar.NewWriter(zip)
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(dir, path)
		if err != nil || !d.Type().IsRegular() || slices.Contains(excludedFromSet, rel) {
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := w.WriteHeader(&tar.Header{Name: filepath.ToSlash(rel), Mode: 0o600, Size: int64(len(data)), Format: tar.FormatUSTAR}); err != nil {
			return err
		}
		_, err = w.Write(data)
		return err
	})
	if err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	if err := zip.Close(); err != nil {
		return err
	}
	return os.WriteFile(name, out.Bytes(), 0o644)
}

// unpack extracts an archive. It writes trailing zeros as sparse holes, because a log segment is 64 MiB large.
func unpack(t *testing.T, name, dir string) {
	t.Helper()
	zip, err := gzip.NewReader(bytes.NewReader(readAll(t, name)))
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(zip); ; {
		h, err := r.Next()
		if err == io.EOF {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, bytes.TrimRight(data, "\x00"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(path, int64(len(data))); err != nil {
			t.Fatal(err)
		}
	}
}

// initializedHost is the name of the archive with the files that "seatkeeper init" wrote on a host.
const initializedHost = "init.tgz"

// relocate replaces the directory and the addresses in the host's settings.
func (h *nodeHost) relocate(t *testing.T, from, to *nodeHost) {
	pairs := []string{from.dir, to.dir}
	for i := range 3 {
		pairs = append(pairs, hostPort(from.ip, from.port+i), hostPort(to.ip, to.port+i))
	}
	for _, name := range []string{"seatkeeper.yaml", "admin.yaml"} {
		if err := os.WriteFile(h.file(name), []byte(strings.NewReplacer(pairs...).Replace(string(readAll(t, h.file(name))))), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// archivedHost has the directory and the address that the config files in the archive init.tgz refer to.
var archivedHost = &nodeHost{dir: "/etc/seatkeeper", ip: "127.0.0.1", port: 7800}

func writeInitializedHost(t *testing.T, set string) {
	h := newHosts(t, 1)[0]
	h.mustRun(h.setupArgs("init")...)
	host, _ := os.Hostname()
	h.replaceInConfig(fmt.Sprintf("%q", host), `"node-1"`)
	h.relocate(t, h, archivedHost)
	if err := pack(filepath.Join(set, initializedHost), h.dir); err != nil {
		t.Fatal(err)
	}
}

// serveInitializedHost starts a node from the files that an earlier release's "seatkeeper init" wrote, and adds a second node to
// its cluster.
func serveInitializedHost(t *testing.T, set string) {
	hosts := newHosts(t, 2)
	first, second := hosts[0], hosts[1]
	unpack(t, filepath.Join(set, initializedHost), first.dir)
	first.relocate(t, archivedHost, first)
	first.start()
	first.waitForTolerance(0)
	second.mustRun(second.setupArgs("join", strings.TrimSpace(first.runAsAdmin("token", "create", "--role", "join")))...)
	second.start()
	first.waitForStdout("add a third node", "operator", "autopilot", "state", "--config", first.file("admin.yaml"))
}
