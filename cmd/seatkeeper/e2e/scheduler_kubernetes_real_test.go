//go:build linux

package e2e

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/kubetest"
)

// gateRules lists policy rules for a pool of five seats. The fields ann and bob are the numbers of seats that each user can get
// under the rule. The user ann works in project wing, and bob in project tail.
var gateRules = []struct {
	section, fields string
	ann, bob        int
}{
	{"reserve", "user: ann, seats: 4", 5, 1}, {"reserve", "project: wing, seats: 3", 5, 2}, {"reserve", "group: designers, seats: 5", 5, 0},
	{"max", "user: ann, seats: 2", 2, 5}, {"max", "project: tail, seats: 1", 5, 1}, {"max", "per: user, seats: 3", 3, 3},
	{"include", "group: designers", 5, 0}, {"include", "project: tail", 0, 5},
	{"exclude", "user: ann", 0, 5}, {"exclude", "project: tail", 5, 0},
	{"max_overdraft", "seats: 1", 6, 6}, {"soft_limit", "seats: 2", 5, 5},
}

// A kubeSite is a Kubernetes control plane and a Seatkeeper cluster with TLS and access tokens. The tests play the
// part of the kubelet.
type kubeSite struct {
	*testCluster
	kube    *kubetest.Cluster
	gateEnv map[string]string
}

// startKubeSite starts a Seatkeeper cluster and the Kubernetes control plane whose binaries are in the directory programs, or a
// fake API server if programs is empty. The environment for "seatkeeper gate" has only the address of a follower.
func startKubeSite(t *testing.T, programs string, options ...clusterOption) *kubeSite {
	s := startCluster(t, options...)
	return &kubeSite{s, kubetest.Start(t, programs), s.envWithRole(t, "scheduler", s.follower(t))}
}

func TestGateWithARealControlPlane(t *testing.T) {
	if *kubernetes == "" {
		t.Skip("run make test-kubernetes")
	}
	s := startKubeSite(t, *kubernetes, withManualTLS())
	s.kube.StartControllers()
	features := []dev.SampleFeature{unsharedFeature("cad", 10, longGraceProfile), unsharedFeature("mesh", 2, longGraceProfile)}
	for i := range gateRules {
		for _, user := range []string{"ann", "bob"} {
			f := unsharedFeature(fmt.Sprint(user, i), 5, longGraceProfile)
			f.Profile += "\noverdraft: 2"
			features = append(features, f)
		}
	}
	s.installLicense(t, features...)
	for _, step := range []struct {
		name string
		test func(*kubeCase)
	}{
		{"jobs", testGateWholeJobs}, {"priority", testGatePriority}, {"refused-patch", testGateRefusedPatch}, {"start-timeout", testGateStartTimeout},
		{"rolling-update", testGateRollingUpdate}, {"replicas", testGateReplicas}, {"restart", testGateAPIServerRestart},
		{"failed-indexes", testGateFailedIndexes}, {"renamed", testGateRenamed}, {"two-clusters", testGateTwoClusters}, {"policy", testGatePolicy},
	} {
		t.Run(step.name, func(t *testing.T) {
			s.kube.Call(http.MethodPost, "/api/v1/namespaces", fmt.Sprintf(`{"metadata": {"name": %q}}`, step.name))
			s.kube.Grant(step.name, kubetest.AllRules)
			c := &kubeCase{s.kube.In(step.name), s}
			c.T = t
			step.test(c)
		})
	}
}

// A kubeCase is one test in its own namespace.
type kubeCase struct {
	*kubetest.Client
	site *kubeSite
}

func (c *kubeCase) startGate(flags ...string) *process { return c.startNamedGate("test", flags...) }

func (c *kubeCase) startNamedGate(name string, flags ...string) *process {
	gate := start(c.T, environment(c.site.gateEnv), slices.Concat([]string{"gate", "kubernetes", "--name", name, "--namespace", c.Namespace,
		"--leader-election", c.Namespace + "/gate"}, c.site.kube.GateFlags, flags)...)
	c.T.Cleanup(func() {
		if c.T.Failed() {
			c.T.Log(gate.stderr.String())
		}
	})
	return gate
}

// scheduled returns the names of the unfinished pods that the scheduler has bound to the node.
func (c *kubeCase) scheduled() (names []string) {
	for _, p := range c.List() {
		if p.Spec.NodeName != "" && p.Metadata.DeletionTimestamp == "" && p.Status.Phase != "Succeeded" {
			names = append(names, p.Metadata.Name)
		}
	}
	return names
}

func (c *kubeCase) await(what, pattern string, text func() string) {
	c.T.Helper()
	eventually(c.T, what, func() error {
		if got := text(); !regexp.MustCompile(pattern).MatchString(got) {
			return fmt.Errorf("%q does not match %s", got, pattern)
		}
		return nil
	})
}

func (c *kubeCase) awaitScheduled(pattern string) {
	c.T.Helper()
	c.await("the scheduled pods", "^"+pattern+"$", func() string { return strings.Join(c.scheduled(), " ") })
}

func (c *kubeCase) awaitEvent(name, pattern string) {
	c.T.Helper()
	c.await("an Event about "+name, pattern, func() string { return c.Events(name) })
}

func (c *kubeCase) output(args ...string) string {
	_, out, stderr := run(c.T, c.site.adminEnv(), args...)
	return out + stderr
}

func (c *kubeCase) finishAll() {
	for _, name := range c.scheduled() {
		c.Finish(name, "Succeeded")
	}
}

func (c *kubeCase) awaitNoBookings() {
	c.T.Helper()
	c.await("the end of all bookings", "^false$", func() string { return fmt.Sprint(strings.Contains(c.output("booking", "list"), "k8s")) })
}

func testGateWholeJobs(c *kubeCase) {
	c.CreateJob("a", 8, "cad")
	c.CreateJob("b", 8, "cad")
	c.CreateJob("c", 8, "", kubetest.Suspended("cad"))
	c.await("the pods of both Jobs", "^16$", func() string { return fmt.Sprint(len(c.List())) })
	c.startGate()
	c.awaitEvent("c", "WaitingForSeats")
	c.startGate() // starts a second replica of the controller that admits pods
	c.awaitScheduled(`(a-\S+ ?){8}`)
	c.await("the Job's name", "job jobs/a", func() string { return c.output("booking", "list") })
	c.await("the Job's name", "job jobs/b", func() string { return c.output("queue") })
	c.finishAll()
	c.awaitScheduled(`(b-\S+ ?){8}`)
	if !c.Job("c").Spec.Suspend {
		c.T.Error("the Job was resumed without seats")
	}
	c.finishAll()
	c.awaitScheduled(`(c-\S+ ?){8}`)
	c.finishAll()
	c.awaitNoBookings()

	c.CreateJob("queue", 3, "mesh", `{"spec": {"completionMode": "NonIndexed", "completions": null}}`)
	c.awaitEvent("queue", "BookingPodByPod")
	c.awaitScheduled(`(queue-\S+ ?){2}`)
	c.finishAll()
	c.awaitScheduled(`queue-\S+`)
	c.finishAll()
	c.awaitNoBookings()
}

func testGateFailedIndexes(c *kubeCase) {
	c.startGate()
	c.CreateJob("a", 6, "cad", `{"spec": {"backoffLimitPerIndex": 0}}`)
	c.awaitScheduled(`(a-\S+ ?){6}`)
	pods := c.scheduled()
	for _, name := range pods[1:] {
		c.Finish(name, "Failed")
	}
	c.await("the seats of the failed indexes", "^9\n", func() string { return c.output("free", "cad") })
	c.Finish(pods[0], "Succeeded")
	c.awaitNoBookings()
}

func testGateRenamed(c *kubeCase) {
	old := c.startNamedGate("old")
	c.Create("finished", "mesh")
	c.CreateJob("job", 2, "cad")
	c.awaitScheduled(`finished (job-\S+ ?){2}`)
	old.signal(syscall.SIGTERM)
	old.exitCode()
	c.Finish("finished", "Succeeded")
	orphans := slices.Concat([]string{"gate", "orphans", "--name", "old", "--cancel"}, c.site.kube.GateFlags)
	if out := c.output(orphans...); !strings.Contains(out, "pod renamed/finished") || strings.Contains(out, "job renamed/job") {
		c.T.Errorf("want only the booking of the finished pod:\n%s", out)
	}
	c.startGate()
	c.Create("next", "mesh=2")
	c.awaitScheduled(`(job-\S+ ){2}next`)
	if free := c.output("free", "cad"); free != "8\n" {
		c.T.Errorf("two pods have one of ten seats each, but this many are free: %s", free)
	}
	c.finishAll()
	c.awaitNoBookings()
}

func testGateTwoClusters(c *kubeCase) {
	kube := kubetest.Start(c.T, *kubernetes)
	kube.Call(http.MethodPost, "/api/v1/namespaces", fmt.Sprintf(`{"metadata": {"name": %q}}`, c.Namespace))
	kube.Grant(c.Namespace, kubetest.AllRules)
	second := &kubeCase{kube.In(c.Namespace), &kubeSite{c.site.testCluster, kube, c.site.gateEnv}}

	gate := c.startGate()
	c.Create("first", "mesh")
	c.awaitScheduled("first")
	booking := c.List()[0].Metadata.Annotations["seatkeeper.dev/booking"]
	c.site.mustSucceed(c.T, "checkout", "mesh", "--booking", booking)
	gate.signal(syscall.SIGTERM) // a running gate would hide the damage, because it books the seats again
	gate.exitCode()

	second.startGate()
	second.Create("second", "mesh")
	second.await("the admission in the second cluster", "true", func() string { return fmt.Sprint(second.List()[0].MayRun()) })
	orphans := c.output("gate", "orphans", "--name", "test", "--cancel", "--server", kube.URL,
		"--server-cacert", kube.CertFile, "--server-token-file", writeTempFile(c.T, "token", kube.Token))
	if !strings.Contains(orphans, booking) || strings.Contains(orphans, "/second") || strings.Contains(orphans, "cannot list") {
		c.T.Errorf("want only a warning about the first cluster's booking:\n%s", orphans)
	}
	if list := c.output("booking", "list"); !regexp.MustCompile(booking + ` +mesh +\S+ +1 +1 `).MatchString(list) {
		c.T.Fatalf("the first cluster's job has lost its booking or its lease:\n%s", list)
	}

	c.startGate()
	c.finishAll()
	second.Finish("second", "Succeeded")
	c.awaitNoBookings()
}

func testGatePriority(c *kubeCase) {
	c.Call(http.MethodPost, "/apis/scheduling.k8s.io/v1/priorityclasses", `{"metadata": {"name": "urgent"}, "value": 1000}`)
	c.startGate()
	c.Create("a", "mesh=2")
	c.awaitScheduled("a")
	c.Create("b", "mesh=2")
	c.awaitEvent("b", "WaitingForSeats")
	c.Create("c", "mesh=2", `{"spec": {"priorityClassName": "urgent"}}`)
	c.await("the order of the queue", "(?s)pod priority/c.*pod priority/b", func() string { return c.output("queue") })
	for _, next := range []string{"c", "b", ""} {
		c.finishAll()
		c.awaitScheduled(next)
	}
	c.awaitNoBookings()
}

func testGateRefusedPatch(c *kubeCase) {
	const admission = "/apis/admissionregistration.k8s.io/v1/"
	c.Call(http.MethodPost, admission+"validatingadmissionpolicies", `{"metadata": {"name": "frozen"}, "spec": {
		"matchConstraints": {"resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["pods"]}]},
		"validations": [{"expression": "object.metadata.name != 'frozen'"}]}}`)
	c.Call(http.MethodPost, admission+"validatingadmissionpolicybindings", `{"metadata": {"name": "frozen"}, "spec": {"policyName": "frozen", "validationActions": ["Deny"]}}`)
	c.Create("frozen", "mesh=2")
	c.await("the admission policy", "denied", func() string { return fmt.Sprint(c.TryPatch("frozen", `{"metadata": {"labels": {"a": "b"}}}`)) })
	c.Create("next", "mesh=2")
	c.startGate()
	c.awaitScheduled("next")
	c.awaitEvent("frozen", "AdmissionFailed.*ValidatingAdmissionPolicy")
	c.Delete("frozen")
	c.finishAll()
	c.awaitNoBookings()
}

func testGateStartTimeout(c *kubeCase) {
	c.Create("a", "mesh=2", `{"spec": {"nodeSelector": {"typo": "true"}}}`)
	c.Create("b", "mesh=2")
	c.Create("c", "mesh=2")
	c.startGate("--start-timeout", "3s")
	c.awaitEvent("a", "StartTimeout")
	c.awaitEvent("b", "StartTimeout") // b is scheduled but never starts, and stays in Terminating without a kubelet
	c.awaitScheduled("c")
	c.finishAll()
	c.awaitNoBookings()
}

// rolloutStrategy returns the Deployment strategy that the manual recommends for a full pool, as JSON.
func rolloutStrategy(t *testing.T) []byte {
	t.Helper()
	section := sectionOf(t, "docs/integrate/kubernetes.md", "Rolling updates on a full pool")
	example := regexp.MustCompile("(?s)```yaml\nspec:\n  strategy:\n(.*?)```").FindStringSubmatch(section)
	if example == nil {
		t.Fatalf("the manual shows no Deployment strategy:\n%s", section)
	}
	strategy, err := yaml.YAMLToJSON([]byte(example[1]))
	if err != nil {
		t.Fatal(err)
	}
	return strategy
}

func testGateRollingUpdate(c *kubeCase) {
	deployments := "/apis/apps/v1/namespaces/" + c.Namespace + "/deployments"
	c.startGate()
	c.Call(http.MethodPost, deployments, fmt.Sprintf(`{"metadata": {"name": "app"}, "spec": {"replicas": 2, "selector": {"matchLabels": {"app": "app"}},
		"strategy": %s, "template": %s}}`, rolloutStrategy(c.T),
		kubetest.Template("mesh", `{"metadata": {"labels": {"app": "app"}}, "spec": {"restartPolicy": "Always"}}`)))
	for _, version := range []string{"1", "2"} {
		c.Call(http.MethodPatch, deployments+"/app", fmt.Sprintf(`{"spec": {"template": {"metadata": {"annotations": {"version": %q}}}}}`, version))
		c.await("the rollout", "^"+version+version+"$", func() (running string) {
			for _, p := range c.List() {
				switch name := p.Metadata.Name; {
				case p.Status.Phase == "Succeeded":
				case p.Metadata.DeletionTimestamp != "":
					_ = c.TryPatch(name+"/status", `{"status": {"phase": "Succeeded"}}`) // the pod may be gone already
				case p.Spec.NodeName != "":
					_ = c.TryPatch(name+"/status", `{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}`)
					running += p.Metadata.Annotations["version"]
				}
			}
			return running
		})
	}
	c.Call(http.MethodPatch, deployments+"/app", `{"spec": {"replicas": 0}}`)
	c.awaitScheduled("")
	for _, p := range c.List() {
		c.Finish(p.Metadata.Name, "Succeeded")
	}
	c.awaitNoBookings()
}

func testGateReplicas(c *kubeCase) {
	var gates [3]*process
	var readiness [3]func() string
	startReplica := func(i int, state string) {
		gates[i] = c.startGate("--start-timeout", "5s", "--listen", "127.0.0.1:0")
		readiness[i] = readinessOf(c.T, gates[i])
		c.await("the new replica's health report", "^200 replicas: "+state, readiness[i])
	}
	startReplica(0, "ok")
	startReplica(1, "standby")

	// The Job's pods cannot be scheduled. After their eviction, the Job controller replaces them.
	c.CreateJob("stuck", 2, "mesh", `{"spec": {"template": {"spec": {"nodeSelector": {"typo": "true"}}}}}`)
	c.await("the Job's booking", "job replicas/stuck", func() string { return c.output("booking", "list") })
	c.Create("a", "mesh=2")
	c.awaitScheduled("a")
	c.Finish("a", "Running")
	c.awaitEvent("stuck", "WaitingForSeats")
	for _, p := range c.List() {
		if p.MayRun() && p.Metadata.DeletionTimestamp == "" {
			c.T.Errorf("pod %s was admitted without seats", p.Metadata.Name)
		}
	}
	c.DeleteJob("stuck")

	// handOver finishes the running pods, and checks that a new pod gets their seats.
	handOver := func(next string) {
		c.Create(next, "mesh=2")
		c.finishAll()
		c.awaitScheduled(next)
		c.Finish(next, "Running")
	}
	gates[0].signal(syscall.SIGSTOP)
	handOver("b")
	gates[0].signal(syscall.SIGCONT)
	c.await("the former leader's health report", "^200 replicas: standby", readiness[0])
	gates[1].signal(syscall.SIGKILL)
	handOver("c")
	startReplica(2, "standby")
	gates[0].signal(syscall.SIGTERM)
	if code, log := gates[0].exitCode(), gates[0].stderr.String(); code != 0 || strings.Contains(log, "failed to release") {
		c.T.Errorf("the leader exited with %d: %s", code, log)
	}
	handOver("d")
	c.finishAll()
	c.awaitNoBookings()
}

func testGateAPIServerRestart(c *kubeCase) {
	gate := c.startGate("--namespace", "deleted", "--listen", "127.0.0.1:0")
	readiness := readinessOf(c.T, gate)
	c.Create("a", "mesh=2")
	c.Create("b", "mesh=2")
	c.awaitScheduled("a")
	c.await("the health report", "(?s)^200.*deleted: .* 403.*restart: ok", readiness)
	c.site.kube.KillServer()
	c.await("the health report", "^503", readiness)
	c.site.kube.StartServer()
	c.await("the health report", "(?s)^200.*restart: ok", readiness)
	c.await("the first pod's booking", "pod restart/a", func() string { return c.output("booking", "list") })
	c.finishAll()
	c.awaitScheduled("b")
	c.finishAll()
	c.awaitNoBookings()
}

func testGatePolicy(c *kubeCase) {
	const pods = 7
	projects, sections := map[string]string{"ann": "wing", "bob": "tail"}, map[string]string{}
	for i, r := range gateRules {
		for user := range projects {
			sections[r.section] += fmt.Sprintf("  - {feature: %s%d, %s}\n", user, i, r.fields)
		}
	}
	policy := "groups: [{name: designers, members: [ann]}]\n"
	for section, rules := range sections {
		policy += section + ":\n" + rules
	}
	c.site.mustSucceed(c.T, "policy", "apply", writeTempFile(c.T, "policy.yaml", policy))
	c.startGate()
	for i, r := range gateRules {
		for user, want := range map[string]int{"ann": r.ann, "bob": r.bob} {
			feature, direct, gated := fmt.Sprint(user, i), 0, 0
			for n := 1; n <= pods; n++ {
				if code, _, _ := run(c.T, c.site.adminEnv(), "run", feature, "-n", fmt.Sprint(n), "--user", user, "--project", projects[user], "--", "true"); code == 0 {
					direct = n
				}
			}
			for n := range pods {
				c.Create(fmt.Sprint(feature, "-", n), feature, fmt.Sprintf(`{"metadata": {"annotations": {"seatkeeper.dev/user": %q, "seatkeeper.dev/project": %q}}}`, user, projects[user]))
			}
			c.awaitEvent(fmt.Sprint(feature, "-", pods-1), "WaitingForSeats|SeatsRefused")
			for _, p := range c.List() {
				if !strings.HasPrefix(p.Metadata.Name, feature+"-") {
					continue
				}
				// Simulate the pod's program, which checks out as root instead of the pod's owner, and never checks in.
				if p.MayRun() {
					gated++
					if code, _, stderr := run(c.T, c.site.adminEnv(), "checkout", feature, "--user", "root", "--booking", p.Metadata.Annotations["seatkeeper.dev/booking"]); code != 0 {
						c.T.Errorf("the checkout in pod %s failed: %s", p.Metadata.Name, stderr)
					}
				}
			}
			if direct != want || gated != want {
				c.T.Errorf("%s {%s}: %s gets %d seats with run and %d through the gate, want %d", r.section, r.fields, user, direct, gated, want)
			}
		}
	}
}
