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

func TestTheGateIsOffAndSaysWhatItNeeds(t *testing.T) {
	if text := mustRender(t, "").gate; strings.TrimSpace(text) != "" {
		t.Error(text)
	}
	for want, values := range map[string]string{
		"gate.tokenSecret": "gate: {enabled: true, name: prod}",
		"gate.name":        "gate: {enabled: true, tokenSecret: t}",
		"gate.certSecret":  "gate: {enabled: true, name: prod, tokenSecret: t}\ntls: {clientCerts: required}",
	} {
		if _, err := render(values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", values, err, want)
		}
	}
}

func TestTheGateMayOnlyFollowAndPatchThePodsOfItsNamespaces(t *testing.T) {
	for namespaces, want := range map[string]string{"[]": "[ClusterRole/]", "[cad, ci]": "[Role/cad Role/ci]"} {
		r := mustRender(t, "nodeSelector: {a: b}\nnetworkPolicy: {clients: [{ipBlock: {cidr: 192.0.2.0/24}}]}\n"+
			"gate: {enabled: true, name: prod, tokenSecret: t, certSecret: c, namespaces: "+namespaces+"}")
		docs := strings.Split(r.gate, "\n---\n")
		account, gate := objectOf[corev1.ServiceAccount](t, docs[0]), objectOf[appsv1.Deployment](t, docs[len(docs)-1]).Spec.Template
		var roles []string
		for pair := range slices.Chunk(docs[1:len(docs)-1], 2) {
			role, binding := objectOf[rbacv1.Role](t, pair[0]), objectOf[rbacv1.RoleBinding](t, pair[1])
			roles = append(roles, role.Kind+"/"+role.Namespace)
			if len(role.Rules) != 1 || fmt.Sprint(role.Rules[0].Resources, role.Rules[0].Verbs) != "[pods] [list watch patch]" {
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
			t.Error("services would take the gate for a node")
		}
		if from := r.policy.Spec.Ingress[1].From; len(from) != 2 || !maps.Equal(from[1].PodSelector.MatchLabels, gate.Labels) {
			t.Errorf("the gate is not among the clients %v", from)
		}
	}
}

func objectOf[T any](t *testing.T, doc string) (object T) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(doc), &object); err != nil {
		t.Fatal(err, doc)
	}
	return object
}
