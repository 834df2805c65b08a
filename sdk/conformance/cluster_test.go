package conformance_test

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	binary   = "../../bin/seatkeeper"
	packages = "../../bin/clients"
	customer = "Janée & Söhne 李"
	// hangTimeout limits each wait. It is far shorter than the grace period of 30 minutes that most features have, so a
	// seat that becomes free within this time was released and did not expire.
	hangTimeout = 90 * time.Second
)

// cluster holds the description that "seatkeeper dev" prints for its three server processes.
type cluster struct {
	t           *testing.T
	Addresses   []string
	PIDs        []int
	VerifierKey string `json:"verifier_key"`
	SignerFile  string `json:"signer_key_file"`
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	over, tick := time.After(hangTimeout), time.Tick(50*time.Millisecond)
	for !holds() {
		select {
		case <-tick:
		case <-over:
			t.Fatal("timed out waiting until ", what)
		}
	}
}

// environment returns the environment of this process, with the given settings in place of the developer's Seatkeeper settings.
func environment(settings ...string) []string {
	return append(slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "SEATKEEPER_") || strings.HasPrefix(v, "LM_A_")
	}), settings...)
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{t: t}
	eventually(t, "dev finds its ports free", func() bool {
		directory := filepath.Dir(exampleVendor(t).signerFile)
		dev := exec.Command(binary, "dev", "-o", "json", "--data-dir", directory, "--port", strconv.Itoa(10000+30*rand.IntN(300)))
		dev.Env, dev.Stderr = environment(), t.Output()
		out, err := dev.StdoutPipe()
		must(t, err)
		must(t, dev.Start())
		t.Cleanup(func() {
			_ = dev.Process.Signal(syscall.SIGTERM)
			_ = dev.Wait()
		})
		return json.NewDecoder(out).Decode(c) == nil && len(c.Addresses) == 3
	})
	text := "seatkeeper-license/1\nlicense: conformance\nvendor: acme\ncustomer: " + customer + "\ntenant: default\ncluster: any\nissued: 2020-01-01\n"
	for _, f := range []struct {
		name  string
		count int
		grace string
	}{{"draw", 5, "30m"}, {"plot", 5, "30m"}, {"single", 1, "30m"}, {"brief", 1, "3s"}, {"away", 5, "3s"}, {"nap", 1, "3s"}, {"many", 100, "30m"}} {
		text += fmt.Sprintf("feature: %s\nversion: 1.0\ncount: %d\nexpiry: 2099-06-30\nserial: %[1]s\nshare: none\nborrow: 24h\nprofile: lifespan 6s grace %[3]s\n", f.name, f.count, f.grace)
	}
	file := filepath.Join(t.TempDir(), "licence")
	must(t, os.WriteFile(file, []byte(text), 0o600))
	c.command("license", "sign", file, "--key", c.SignerFile, "--out", file+".lic")
	c.command("license", "apply", file+".lic")
	return c
}

func (c *cluster) addrEnv() string { return "SEATKEEPER_ADDR=" + strings.Join(c.Addresses, ",") }

func (c *cluster) command(args ...string) {
	c.t.Helper()
	cmd := exec.Command(binary, args...)
	cmd.Env = environment(c.addrEnv())
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("seatkeeper %v: %v\n%s", args, err, out)
	}
}

// apiResponse combines the fields of several API responses.
type apiResponse struct {
	Address string
	Places  []struct{}
	Leases  []struct {
		ID, User string
		Token    string `json:"fencing_token"`
	}
}

// fetch returns the body of a successful GET request to a node, or nil.
func fetch(address, path string) []byte {
	answer, err := http.Get("http://" + address + path)
	if err != nil {
		return nil
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode != http.StatusOK {
		return nil
	}
	return body
}

func (c *cluster) get(path string) (v apiResponse) {
	c.t.Helper()
	eventually(c.t, "a node responds to "+path, func() bool {
		return slices.ContainsFunc(c.Addresses, func(address string) bool {
			return json.Unmarshal(fetch(address, path), &v) == nil
		})
	})
	return v
}

func (c *cluster) awaitLeases(n int) {
	c.t.Helper()
	eventually(c.t, fmt.Sprint(n, " leases are held"), func() bool { return len(c.get("/v1/leases").Leases) == n })
}

func (c *cluster) awaitQueue(n int) {
	c.t.Helper()
	eventually(c.t, fmt.Sprint(n, " requests are queued"), func() bool { return len(c.get("/v1/queue").Places) == n })
}

// awaitWaitingRequest returns once a client has learned that its checkout is queued, and can therefore cancel the checkout.
func (c *cluster) awaitWaitingRequest() {
	c.t.Helper()
	eventually(c.t, "a request waits at a node", func() bool {
		return slices.ContainsFunc(c.Addresses, func(address string) bool {
			return strings.Contains(string(fetch(address, "/metrics")), "\nseatkeeper_rpc_waiting 1\n")
		})
	})
}

// wantShowOutput returns the response that an SDK's test program must give to the command "show", based on the cluster's list
// of leases.
func (c *cluster) wantShowOutput(feature string, borrowed bool) string {
	c.t.Helper()
	return c.get("/v1/leases?feature="+feature).showOutput(c.t, "Zoë 李", borrowed)
}

// wantKeptOutput is like wantShowOutput for a seat from the command "keep", which sets no user.
func (c *cluster) wantKeptOutput(feature string) string {
	c.t.Helper()
	login, err := user.Current()
	must(c.t, err)
	return c.get("/v1/leases?feature="+feature).showOutput(c.t, login.Username, false)
}

func (r apiResponse) showOutput(t *testing.T, holder string, borrowed bool) string {
	t.Helper()
	if len(r.Leases) != 1 || r.Leases[0].User != holder {
		t.Fatalf("the leases are %v, want one of %s", r.Leases, holder)
	}
	return fmt.Sprintf("%s %s %t %s 2099", r.Leases[0].ID, r.Leases[0].Token, borrowed, customer)
}

func (c *cluster) killLeader() {
	leader := -1
	eventually(c.t, "a node is the leader", func() bool {
		leader = slices.Index(c.Addresses, c.get("/v1/status/leader").Address)
		return leader >= 0
	})
	must(c.t, syscall.Kill(c.PIDs[leader], syscall.SIGKILL))
}
