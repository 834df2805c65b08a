package chart

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"sigs.k8s.io/yaml"
)

func TestChartRendersTheSchedulingGateOnlyIfEnabledAndFullyConfigured(t *testing.T) {
	if text := mustRender(t, "").gate; strings.TrimSpace(text) != "" {
		t.Error(text)
	}
	for want, values := range map[string]string{
		"gate.tokenSecret":  "gate: {enabled: true, name: prod}",
		"gate.name":         "gate: {enabled: true, tokenSecret: t}",
		"gate.startTimeout": "gate: {enabled: true, name: prod, tokenSecret: t, beforeGates: [example.com/gpu]}",
		"gate.certSecret":   "gate: {enabled: true, name: prod, tokenSecret: t}\ntls: {clientCerts: required}",
	} {
		if _, err := render(values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", values, err, want)
		}
	}
}

func TestSchedulingGateMayOnlyWatchAndPatchPodsInItsNamespaces(t *testing.T) {
	for namespaces, want := range map[string]string{"[]": "[ClusterRole/]", "[cad, ci]": "[Role/cad Role/ci]"} {
		r := mustRender(t, "nodeSelector: {a: b}\nnetworkPolicy: {clients: [{ipBlock: {cidr: 192.0.2.0/24}}]}\n"+
			"gate: {enabled: true, name: prod, tokenSecret: t, certSecret: c, wholeJobs: false, namespaces: "+namespaces+"}")
		docs := strings.Split(r.gate, "\n---\n")
		account, gate := objectOf[corev1.ServiceAccount](t, docs[0]), objectOf[appsv1.Deployment](t, docs[len(docs)-1]).Spec.Template
		var roles []string
		for pair := range slices.Chunk(docs[1:len(docs)-3], 2) { // skips the last Role, which is only for leader election
			role, binding := objectOf[rbacv1.Role](t, pair[0]), objectOf[rbacv1.RoleBinding](t, pair[1])
			roles = append(roles, role.Kind+"/"+role.Namespace)
			if permissions(role) != "[pods] [list watch patch], [events] [create], " {
				t.Errorf("rules %v", role.Rules)
			}
			if binding.RoleRef.Name != role.Name || binding.Namespace != role.Namespace || binding.Subjects[0].Name != account.Name {
				t.Errorf("binding %v", binding)
			}
			if args := gate.Spec.Containers[0].Args; slices.Contains(args, "--namespace="+role.Namespace) != (role.Kind == "Role") {
				t.Errorf("arguments %v", args)
			}
		}
		if fmt.Sprint(roles) != want || gate.Spec.ServiceAccountName != account.Name || gate.Spec.NodeSelector["a"] != "b" {
			t.Errorf("roles %v, want %s, for %v", roles, want, gate.Spec)
		}
		if label := "app.kubernetes.io/name"; gate.Labels[label] == r.set.Spec.Selector.MatchLabels[label] {
			t.Error("the Services would select the gate's pods as nodes")
		}
		if from := r.policy.Spec.Ingress[1].From; len(from) != 2 || !maps.Equal(from[1].PodSelector.MatchLabels, gate.Labels) {
			t.Errorf("the gate is not among the clients %v", from)
		}
	}
}

func permissions(role rbacv1.Role) (text string) {
	for _, rule := range role.Rules {
		text += fmt.Sprint(rule.Resources, rule.Verbs) + ", "
	}
	return text
}

func TestChartConfiguresTheSchedulingGateFromTheHelmValues(t *testing.T) {
	docs := strings.Split(mustRender(t, `serviceMonitor: {enabled: true}
gate: {enabled: true, name: prod, tokenSecret: t, namespaces: [cad], replicas: 2, userFrom: namespace, priorityClasses: true,
  startTimeout: 15m, beforeGates: [example.com/gpu]}`).gate, "\n---\n")
	got := permissions(objectOf[rbacv1.Role](t, docs[1])) + permissions(objectOf[rbacv1.Role](t, docs[3]))
	if got != "[pods] [list watch patch], [events] [create], [jobs] [list watch patch], [pods/eviction] [create], [priorityclasses] [list], " {
		t.Error(got)
	}
	if monitor := objectOf[map[string]any](t, docs[7]); monitor["kind"] != "PodMonitor" {
		t.Error(monitor)
	}
	spec := objectOf[appsv1.Deployment](t, docs[8]).Spec
	gate := spec.Template.Spec.Containers[0]
	for _, arg := range []string{"--user-from=namespace", "--start-timeout=15m", "--before-gate=example.com/gpu", fmt.Sprint("--listen=:", gate.Ports[0].ContainerPort)} {
		if !slices.Contains(gate.Args, arg) {
			t.Errorf("%s is missing from %v", arg, gate.Args)
		}
	}
	if port := gate.Ports[0].Name; *spec.Replicas != 2 || gate.LivenessProbe.HTTPGet.Port.StrVal != port || gate.ReadinessProbe.HTTPGet.Port.StrVal != port {
		t.Error(spec)
	}
}

func TestSchedulingGateUsesLeaderElectionEvenWithOneReplica(t *testing.T) {
	docs := strings.Split(mustRender(t, "gate: {enabled: true, name: prod, tokenSecret: t, namespaces: [cad]}").gate, "\n---\n")
	role, binding := objectOf[rbacv1.Role](t, docs[3]), objectOf[rbacv1.RoleBinding](t, docs[4])
	gate := objectOf[appsv1.Deployment](t, docs[5]).Spec.Template.Spec
	if permissions(role) != "[leases] [create], [leases] [get patch], " || len(role.Rules[1].ResourceNames) != 1 {
		t.Fatalf("rules %v", role.Rules)
	}
	if subject := binding.Subjects[0]; binding.RoleRef.Name != role.Name || binding.Namespace != role.Namespace ||
		subject.Name != gate.ServiceAccountName || subject.Namespace != role.Namespace {
		t.Errorf("binding %v", binding)
	}
	if arg := "--leader-election=" + role.Namespace + "/" + role.Rules[1].ResourceNames[0]; !slices.Contains(gate.Containers[0].Args, arg) {
		t.Errorf("%s is missing from %v", arg, gate.Containers[0].Args)
	}
}

func objectOf[T any](t *testing.T, doc string) (object T) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(doc), &object); err != nil {
		t.Fatal(err, doc)
	}
	return object
}
