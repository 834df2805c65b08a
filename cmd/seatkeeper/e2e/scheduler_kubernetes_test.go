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
	flags := append([]string{"gate", "kubernetes", "--name", "test", "--namespace", "default"}, kube.GateFlags...)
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
	refusing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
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
		if text := readiness(); !strings.Contains(text, "503 *: the Kubernetes API returned 403") || strings.Count(gate.stderr.String(), "retrying") < 2 {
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
	for name, flags := range map[string][]string{"alone": nil, "elected": {"--leader-election", "default/gate"}} {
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
