package chart

import (
	"fmt"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// mountedAt returns the volume that provides a file in the nodes' container.
func mountedAt(t *testing.T, r *rendered, file string) corev1.Volume {
	t.Helper()
	pod := r.set.Spec.Template.Spec
	for _, m := range pod.Containers[0].VolumeMounts {
		if m.MountPath == file || m.MountPath == path.Dir(file) {
			return pod.Volumes[slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name })]
		}
	}
	t.Fatalf("no volume provides %q", file)
	return corev1.Volume{}
}

func TestSecretSettingsNeverReachAConfigMap(t *testing.T) {
	for _, config := range []string{"oidc: {client_secret: HUSH}", "notify: {url: HUSH}", "notify: {command: [HUSH]}", "notify: {headers: {A: HUSH}}",
		"gossip: {key: HUSH}", "gossip: {keys: [HUSH]}", "client: {token: HUSH}", "client: {proxy: HUSH}"} {
		r := mustRender(t, "config: {"+config+"}")
		v := mountedAt(t, r, "/etc/seatkeeper/seatkeeper.yaml")
		if r.config != nil || v.Secret == nil || v.Secret.SecretName != r.secret.Name || !strings.Contains(r.secret.StringData["seatkeeper.yaml"], "HUSH") {
			t.Errorf("%s: the configuration does not come from a Secret", config)
		}
	}
}

func TestSecretsAreMountedAsFiles(t *testing.T) {
	r := mustRender(t, valueSets["SSO and a webhook"])
	env := map[string]string{}
	for _, e := range r.set.Spec.Template.Spec.Containers[0].Env {
		env[e.Name] = e.Value
	}
	for name, want := range map[string]string{"OIDC_CLIENT_SECRET": "sso/client-secret", "NOTIFY_URL": "hook/url", "NOTIFY_HEADERS": "hook-auth/headers"} {
		file := env["SEATKEEPER_"+name+"_FILE"]
		if got := mountedAt(t, r, file).Secret.SecretName + "/" + path.Base(file); got != want {
			t.Errorf("%s comes from %s, want %s", name, got, want)
		}
	}
}

func TestChartMountsEachMessageTemplateForNotificationWebhooks(t *testing.T) {
	for _, name := range []string{"alertmanager", "slack", "teams", "google-chat"} {
		r := mustRender(t, "notify: {existingSecret: hook, template: "+name+"}")
		var config struct{ Notify struct{ Template string } }
		if err := yaml.Unmarshal([]byte(r.config.Data["seatkeeper.yaml"]), &config); err != nil {
			t.Fatal(err)
		}
		want, err := os.ReadFile(chartDir + "/webhooks/" + name + ".tmpl")
		if file := config.Notify.Template; err != nil || mountedAt(t, r, file).ConfigMap.Name != r.config.Name || r.config.Data[path.Base(file)] != string(want) {
			t.Errorf("%s: %v, %v", name, r.config.Data, err)
		}
	}
}

func TestNetworkPolicyAllowsEgressToTheSSOProviderAndNotificationWebhook(t *testing.T) {
	for values, want := range map[string]string{
		"": "[]",
		"config: {oidc: {issuer: 'https://id.example.com'}}":                                      "[443]",
		"config: {oidc: {issuer: 'https://id.example.com:8443/realms/a'}}":                        "[443 8443]",
		"config: {notify: {url: 'http://chat.example.com:8065/hooks/a'}}":                         "[443 8065]",
		"notify: {existingSecret: hook}":                                                          "[443]",
		"notify: {existingSecret: hook, template: alertmanager}":                                  "[443 9093]",
		"notify: {existingSecret: hook}\nnetworkPolicy: {extraEgress: [{ports: [{port: 3128}]}]}": "[3128]",
	} {
		var ports []int
		// The first two egress rules allow traffic to the other nodes and to DNS.
		for _, rule := range mustRender(t, values).policy.Spec.Egress[2:] {
			for _, p := range rule.Ports {
				ports = append(ports, p.Port.IntValue())
			}
		}
		if fmt.Sprint(ports) != want {
			t.Errorf("%s: ports %v, want %s", values, ports, want)
		}
	}
}

func TestNetworkPolicyAllowsDNSOnKubernetesAndOpenShift(t *testing.T) {
	var ports []string
	for _, p := range mustRender(t, "").policy.Spec.Egress[1].Ports {
		ports = append(ports, fmt.Sprintf("%d/%s", p.Port.IntValue(), *p.Protocol))
	}
	if want := "[53/UDP 53/TCP 5353/UDP 5353/TCP]"; fmt.Sprint(ports) != want {
		t.Errorf("ports %v, want %s", ports, want)
	}
}

func TestHelmValuesCanSetEnvironmentVariablesAndSecurityContexts(t *testing.T) {
	pod := mustRender(t, `
extraEnv: [{name: HTTPS_PROXY, value: "http://proxy.example.com:3128"}]
envFrom: [{secretRef: {name: more}}]
podSecurityContext: {runAsUser: 1000, runAsGroup: null, fsGroup: null}
securityContext: {readOnlyRootFilesystem: false}`).set.Spec.Template.Spec
	c := pod.Containers[0]
	if c.Env[len(c.Env)-1].Name != "HTTPS_PROXY" || c.EnvFrom[0].SecretRef.Name != "more" {
		t.Errorf("environment: %v, %v", c.Env, c.EnvFrom)
	}
	if s := pod.SecurityContext; *s.RunAsUser != 1000 || s.RunAsGroup != nil || s.FSGroup != nil || !*s.RunAsNonRoot {
		t.Errorf("pod: %v", s)
	}
	if s := c.SecurityContext; *s.ReadOnlyRootFilesystem || *s.AllowPrivilegeEscalation {
		t.Errorf("container: %v", s)
	}
}

// With "helm upgrade --reuse-values", values that an earlier chart did not have are missing.
func TestChartUsesDefaultsForValuesThatAnEarlierChartVersionLacked(t *testing.T) {
	r := mustRender(t, "{oidc: null, notify: null, extraEnv: null, envFrom: null, podSecurityContext: null, securityContext: null}")
	if got, want := r.set, mustRender(t, "").set; !reflect.DeepEqual(got, want) {
		t.Errorf("got %s\nwant %s", got, want)
	}
}
