//go:build linux

package e2e

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/kubetest"
)

var (
	gatePods   = flag.Int("pods", 150, "pods that pass the gate")
	kubernetes = flag.String("kubernetes", "", "directory with the Kubernetes server programs and etcd, in place of the fake")
)

// The pool mirrors a third-party license server with 23 seats. External checkouts hold three of them, which leaves 20
// for the pods.
func TestPodsTakeTurnsOnTwentySeats(t *testing.T) {
	skipIfShort(t)
	const seats, killEvery, seed = 20, 20, 1
	s := startCluster(t)
	foreign, outsiders := lmstatFile{t, writeTempFile(t, "lmstat.txt", ""), seats + 3}, []string{"ann ws1", "bob ws2", "eve ws3"}
	foreign.setHolders(outsiders...)
	foreign.startMirror(s)
	foreign.awaitInUse(s, 3)
	kube := kubetest.Start(t, *kubernetes)
	changes := kube.Watch(10 * *gatePods)
	flags := append([]string{"gate", "kubernetes", "--name", "test", "--namespace", "default", "--leader-election", "default/gate"}, kube.GateFlags...)
	gateEnv := environment(s.envWithRole(t, "scheduler"))
	gate := start(t, gateEnv, flags...)
	for i := range *gatePods {
		kube.Create(fmt.Sprintf("job-%04d", i), "flow=1")
	}

	var running []kubetest.Pod // in the order of the API server's events
	ungated := 0
	awaitRunning := func(ended int) {
		for ungated < min(ended+seats, *gatePods) || len(running) > ungated-ended {
			select {
			case p := <-changes:
				if i := slices.IndexFunc(running, func(q kubetest.Pod) bool { return q.Metadata.Name == p.Metadata.Name }); i >= 0 && !p.MayRun() {
					running = slices.Delete(running, i, i+1)
				} else if i < 0 && p.MayRun() {
					running, ungated = append(running, p), ungated+1
				}
				if len(running) > seats {
					t.Fatalf("%d pods were admitted at the same time", len(running))
				}
			case <-time.After(waitTimeout):
				t.Fatalf("%d pods run after %d have ended: %s", len(running), ended, gate.stderr.String())
			}
		}
	}
	awaitRunning(0)
	for listing, pod := range map[string]string{"booking list": "job-0000", "queue": fmt.Sprintf("job-%04d", seats)} {
		eventually(t, "the pod's name in "+listing, func() error {
			_, out, stderr := s.cli(t, strings.Fields(listing)...)
			if !strings.Contains(out, "pod default/"+pod) {
				return errors.New(out + stderr)
			}
			return nil
		})
	}
	s.mustExit(t, cli.ExitNoSeat, "run", "flow", "--", "true")
	inPod := start(t, append(environment(s.clientEnv()), "SEATKEEPER_BOOKING="+running[0].Metadata.Annotations["seatkeeper.dev/booking"]), "run", "flow", "--", "true")
	if inPod.exitCode() != 0 {
		t.Error("a program in the pod: ", inPod.stderr.String())
	}

	random := rand.New(rand.NewPCG(seed, 0))
	var gap time.Duration
	gaps := map[bool][]time.Duration{}
	for ended := 1; ended <= *gatePods; ended++ {
		holders := slices.Clone(outsiders)
		for _, p := range running[1:] {
			holders = append(holders, "root "+p.Metadata.Name)
		}
		foreign.setHolders(holders...)
		since := time.Now()
		if name := running[0].Metadata.Name; ended%3 == 2 {
			kube.Delete(name)
		} else {
			kube.Finish(name, []string{"Succeeded", "Failed"}[ended%3])
		}
		killed := ended%killEvery == 0
		if killed {
			// "seatkeeper gate" is killed at a random point while a seat passes from one pod to the next.
			elapse(t, time.Duration(random.Int64N(int64(gap))))
			gate.signal(os.Kill)
			gate.exitCode()
			// The next gate does not have to wait until the Lease expires.
			kube.Call(http.MethodPatch, "/apis/coordination.k8s.io/v1/namespaces/default/leases/gate", `{"spec": {"leaseDurationSeconds": null}}`)
			gate = start(t, gateEnv, flags...)
		}
		awaitRunning(ended)
		gap = time.Since(since)
		gaps[killed] = append(gaps[killed], gap)
	}
	for killed, list := range gaps {
		slices.Sort(list)
		t.Logf("seed %d, %d pods, gate killed %v; between two users of a seat: median %v, longest %v", seed, len(list), killed, list[len(list)/2], list[len(list)-1])
	}
	// This checkout succeeds only if no seats are still set aside for pods.
	s.mustSucceed(t, "run", "flow", "-n", fmt.Sprint(seats), "--wait", waitTimeout.String(), "--", "true")
	foreign.awaitInUse(s, 3)
}

func TestKubernetesControllerReportsWhyItCannotStart(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1))
	var requests atomic.Int32
	refusing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer refusing.Close()
	s.mustExit(t, cli.ExitUsage, "gate", "kubernetes", "--server", refusing.URL)
	s.mustExit(t, cli.ExitConfig, "gate", "kubernetes", "--server", refusing.URL, "--name", "test", "--server-cacert", writeTempFile(t, "ca", "text"))
	flags := []string{"gate", "kubernetes", "--server", refusing.URL, "--name", "test"}
	for _, invalid := range []string{"--user-from=label", "--project-from=label", "--start-timeout=1ms", "--before-gate=example.com/gpu",
		"--leader-election=", "--leader-election=gate", "--leader-election=a/../b", "--leader-election=a/" + strings.Repeat("b", 254)} {
		s.mustExit(t, cli.ExitUsage, append(flags, invalid)...)
	}
	s.mustExit(t, cli.ExitConfig, append(flags, "--listen", refusing.Listener.Addr().String())...)

	gate := s.startCommand(t, append(flags, "--listen", "127.0.0.1:0")...)
	readiness := readinessOf(t, gate)
	eventually(t, "a second attempt", func() error {
		if text := readiness(); !strings.Contains(text, "503 *: cannot use the Lease default/seatkeeper-gate-test-") || !strings.Contains(text, "returned 403") ||
			!strings.Contains(gate.stderr.String(), "retrying") || requests.Load() < 2 {
			return errors.New(text + gate.stderr.String())
		}
		return nil
	})
}

func TestKubernetesControllerWaitsForAnAccessTokenWithTheRightRole(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startKubeSite(t, "")
	s.installLicense(t, unsharedFeature("cad", 2, longGraceProfile))
	viewer := s.newToken(t, "--role", "viewer")
	for name, flags := range map[string][]string{"default-lease": nil, "given-lease": {"--leader-election", "default/gate"}} {
		c, env := &kubeCase{s.kube.In(name), s}, maps.Clone(s.gateEnv)
		delete(env, "SEATKEEPER_TOKEN")
		env["SEATKEEPER_TOKEN_FILE"] = writeTempFile(t, "token", viewer)
		c.Create("a", "cad")
		gate := start(t, environment(env), slices.Concat([]string{"gate", "kubernetes", "--name", "test", "--namespace", name, "--listen", "127.0.0.1:0"}, s.kube.GateFlags, flags)...)
		c.await("the health report", "^503 .*role viewer", readinessOf(t, gate))
		if log := gate.stderr.String(); strings.Contains(log, "became the leader") {
			t.Errorf("a replica that cannot book seats took the Lease:\n%s", log)
		}
		if err := os.WriteFile(env["SEATKEEPER_TOKEN_FILE"], []byte(s.gateEnv["SEATKEEPER_TOKEN"]), 0o600); err != nil {
			t.Fatal(err)
		}
		c.await("the pod's admission", "true", func() string { return fmt.Sprint(c.List()[0].MayRun()) })
		c.Finish("a", "Succeeded")
		c.await("the log", "booking canceled.*pod "+name+"/a", gate.stderr.String)
	}
}

func TestOrphansCommandListsAndFreesTheSeatsOfFinishedPods(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startKubeSite(t, "")
	s.installLicense(t, unsharedFeature("cad", 3, longGraceProfile))
	c := &kubeCase{s.kube.In("removed"), s}
	c.Create("finished", "cad")
	c.Create("running", "cad")
	gate := start(t, environment(s.gateEnv), append([]string{"gate", "kubernetes", "--name", "old"}, s.kube.GateFlags...)...)
	c.await("the admissions", "true", func() string { return fmt.Sprint(c.List()[0].MayRun() && c.List()[1].MayRun()) })
	gate.signal(os.Kill)
	gate.exitCode()
	c.Finish("finished", "Succeeded")
	runExpecting(t, 0, s.gateEnv, "booking", "create", "k8s:elsewhere:removed:1", "cad", "--for", "1h")
	orphans := func(flags ...string) string {
		out, _ := runExpecting(t, 0, s.gateEnv, slices.Concat([]string{"gate", "orphans", "--name", "old"}, s.kube.GateFlags, flags)...)
		return out
	}
	if out := orphans("--namespace", "default", "--cancel"); strings.Contains(out, "k8s:") {
		t.Errorf("the namespace default has orphans:\n%s", out)
	}
	for _, out := range []string{orphans(), orphans("--cancel")} {
		if strings.Count(out, "k8s:") != 1 || !strings.Contains(out, "pod removed/finished") {
			t.Errorf("want only the booking of the finished pod:\n%s", out)
		}
	}
	if out, _ := runExpecting(t, 0, s.gateEnv, "booking", "list"); strings.Count(out, "k8s:") != 2 || strings.Contains(out, "finished") {
		t.Errorf("want the bookings of the running pod and of the other cluster:\n%s", out)
	}
	runExpecting(t, cli.ExitUsage, s.gateEnv, append([]string{"gate", "orphans", "--cancel"}, s.kube.GateFlags...)...)
}

func TestOrphansCommandCancelsAnotherClustersBookingsOnlyIfTheyAreIncluded(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const name = "a-name-of-twenty-chr"
	s := startKubeSite(t, "")
	s.installLicense(t, unsharedFeature("cad", 5, longGraceProfile))
	book := func(kube *kubetest.Cluster) (booking string) {
		kube.Create("a", "cad")
		gate := start(t, environment(s.gateEnv), append([]string{"gate", "kubernetes", "--name", name}, kube.GateFlags...)...)
		(&kubeCase{kube.Client, s}).await("the admission", "true", func() string { return fmt.Sprint(kube.List()[0].MayRun()) })
		gate.signal(os.Kill)
		gate.exitCode()
		return kube.List()[0].Metadata.Annotations["seatkeeper.dev/booking"]
	}
	deleted, foreign := book(s.kube), book(kubetest.Start(t, ""))
	s.kube.Delete("a")
	s.kube.Create("finished", "cad")
	s.kube.Finish("finished", "Succeeded")
	s.kube.Create("running", "cad")
	const unmarked = "k8s:" + name + ":default:"
	finished, running, unknown := unmarked+s.kube.List()[0].Metadata.UID, unmarked+s.kube.List()[1].Metadata.UID, unmarked+"1"
	for _, id := range []string{finished, running, unknown} {
		runExpecting(t, 0, s.gateEnv, "booking", "create", id, "cad", "--for", "1h")
	}

	command := append([]string{"gate", "orphans", "--name", name, "--cancel"}, s.kube.GateFlags...)
	for _, step := range []struct{ flags, named, left []string }{
		{nil, []string{foreign, unknown}, []string{foreign, unknown, running}},
		{[]string{"--include", name}, []string{foreign}, []string{foreign, running}},
		{[]string{"--include", strings.Split(foreign, ":")[1]}, nil, []string{running}},
	} {
		_, warnings := runExpecting(t, 0, s.gateEnv, slices.Concat(command, step.flags)...)
		list, _ := runExpecting(t, 0, s.gateEnv, "booking", "list")
		for _, id := range []string{deleted, foreign, finished, running, unknown} {
			named, left := strings.Contains(warnings, id+" "), strings.Contains(list, id+" ")
			if named != slices.Contains(step.named, id) || left != slices.Contains(step.left, id) {
				t.Fatalf("with %v, %s is named: %v, and is left: %v\n%s%s", step.flags, id, named, left, warnings, list)
			}
		}
	}
	runExpecting(t, cli.ExitUsage, s.gateEnv, append(command, "--include", "other.12345678")...)
}

func TestReplicasElectALeaderByDefault(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startKubeSite(t, "")
	startGate := func(flags ...string) *process {
		return start(t, environment(s.adminEnv()), slices.Concat([]string{"gate", "kubernetes"}, s.kube.GateFlags, flags)...)
	}
	startGate("--name", "prod").waitForStderr("became the leader")
	startGate("--name", "prod").waitForStderr("on standby")
	startGate("--name", "other").waitForStderr("became the leader")
	startGate("--name", "prod", "--tenant", "lab").waitForStderr("became the leader")
}

// readinessOf returns a function that fetches the status code and the text of /readyz from a "seatkeeper gate" process.
func readinessOf(t *testing.T, gate *process) func() string {
	var address []string
	eventually(t, "the gate's listener", func() error {
		if address = regexp.MustCompile(`health checks.*(127\.0\.0\.1:\d+)`).FindStringSubmatch(gate.stderr.String()); address == nil {
			return errors.New(gate.stderr.String())
		}
		return nil
	})
	return func() string {
		response, err := http.Get("http://" + address[1] + "/readyz")
		if err != nil {
			return err.Error()
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body) // a read error is ignored, because the callers check the text
		return fmt.Sprintf("%d %s", response.StatusCode, text)
	}
}
