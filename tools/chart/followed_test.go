//go:build linux

package chart

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	corev1 "k8s.io/api/core/v1"
)

const licenseText = `seatkeeper-license/1
license: L-1
vendor: acme
tenant: default
cluster: any
issued: 2020-01-01

feature: cad
version: 1.0
count: 2
expiry: never
serial: L-1-1
`

// createVendor uses the image's binary to create a vendor key pair and a signed license in dir. It returns the public
// key, and a directory that contains the binary for use by the documented commands.
func createVendor(t *testing.T, h *host, dir string) (key, bin string) {
	t.Helper()
	bin = t.TempDir()
	tool := h.container("tool")
	if err := os.WriteFile(filepath.Join(dir, "floating.txt"), []byte(licenseText), 0o600); err != nil {
		t.Fatal(err)
	}
	shell(t, `cp "$1/usr/bin/seatkeeper" "$2/" && cd "$3" && PATH=$2:$PATH && seatkeeper license keygen acme >/dev/null && seatkeeper license sign floating.txt --key acme.signer.key --out floating.lic`, tool.root, bin, dir)
	text, err := os.ReadFile(filepath.Join(dir, "acme.verifier.key"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text)), bin
}

// This test follows the Docker Compose section of the manual step by step with the built image. Compose's own loader
// reads the file. Each service runs the image's program in its own root and network namespace, with the service's user,
// files, variables, ports and probes.
func TestDocumentedComposeInstallationWorksWithTheImage(t *testing.T) {
	if !reexecInNamespaces(t) {
		return
	}
	h, dir := newHost(t), t.TempDir()
	shell(t, `cp "$1"/* "$2"`, "../../deploy/compose", dir)
	key, bin := createVendor(t, h, dir)
	p := openPage(t, "Docker Compose", dir, "$(hostname -f)", "localhost", "acme+1b2c3d4e+AbCd", key)
	p.bin = bin
	p.mockCommand("sudo", `exec "$@"`)
	p.mockCommand("docker", "exit 0")
	p.run(p.blocks[0])
	p.run(p.blocks[1])

	env, err := dotenv.Read(filepath.Join(dir, ".env"))
	if err != nil {
		t.Fatal(err)
	}
	project, err := loader.LoadWithContext(t.Context(), types.ConfigDetails{WorkingDir: dir, Environment: env,
		ConfigFiles: []types.ConfigFile{{Filename: filepath.Join(dir, "compose.yaml")}}}, func(o *loader.Options) { o.SetProjectName("seatkeeper", true) })
	if err != nil {
		t.Fatal(err)
	}
	containers := map[string]*container{}
	for name, s := range project.Services {
		c := h.container(name)
		containers[name] = c
		c.command = s.Command
		for k, v := range s.Environment {
			c.env = append(slices.Clip(c.env), k+"="+*v)
		}
		for _, m := range s.Secrets { // secrets keep their owner and mode
			target := m.Target
			if target == "" {
				target = m.Source
			}
			mount(t, project.Secrets[m.Source].File, c.path("/run/secrets/"+filepath.Base(target)))
		}
		for _, m := range s.Configs {
			mount(t, project.Configs[m.Source].File, c.path(m.Target))
		}
		for _, v := range s.Volumes { // a new volume gets its owner and mode from the image
			if _, there := h.image.Config.Volumes[v.Target]; !there {
				t.Errorf("%s mounts %s, which is not a volume of the image", name, v.Target)
			}
		}
		for _, port := range s.Ports {
			h.publish(port.Published, fmt.Sprintf("%s:%d", c.address, port.Target))
		}
	}
	for _, c := range containers {
		c.start()
	}
	for name, c := range containers {
		test := project.Services[name].HealthCheck.Test
		if test[0] != "CMD" {
			t.Fatalf("health check %v: there is no shell in the image", test)
		}
		c.waitHealthy(test[1:])
	}
	if out := p.run(p.blocks[2]); !strings.Contains(out, "cad") || !strings.Contains(out, "node-3") {
		t.Errorf("the last documented commands print\n%s", out)
	}
	p.run("seatkeeper checkout cad --user ann --host ws1")
	for _, c := range containers {
		c.stopGracefully()
	}
}

func mount(t *testing.T, from, to string) {
	t.Helper()
	shell(t, `mkdir -p "$(dirname "$2")" && chmod 0755 "$(dirname "$2")" && cp -p "$1" "$2"`, from, to)
}

// This test follows the Kubernetes section of the manual step by step with the built image. A mock kubectl saves the
// Secrets that it is asked to create, and Helm's engine renders the chart with the documented values. Each pod of the
// StatefulSet runs the image's program with the pod's names, files, variables and probes.
func TestDocumentedKubernetesInstallationWorksWithTheImage(t *testing.T) {
	if !reexecInNamespaces(t) {
		return
	}
	h, dir := newHost(t), t.TempDir()
	key, bin := createVendor(t, h, dir)
	p := openPage(t, "Kubernetes", dir, "acme+1b2c3d4e+AbCd", key)
	p.bin = bin
	p.mockCommand("kubectl", `[ "$1 $2 $3 $4 $5" = "-n licenses create secret generic" ] || exit 0
name=$6; shift 6
for from; do from=${from#--from-file=}; mkdir -p "cluster/$name" && cp "${from#*=}" "cluster/$name/${from%%=*}"; done`)
	p.mockCommand("helm", `[ "$1 $2 $3 $4 $5" = "install seatkeeper ./seatkeeper-chart-0.1.0.tgz --namespace licenses" ] && [ "$6 $7" = "--values values.yaml" ]`)
	p.run(p.blocks[0])
	p.run(p.blocks[1])
	values, err := os.ReadFile(filepath.Join(dir, "values.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	r := mustRender(t, string(values))

	var pods []*container
	set := r.set.Spec
	for i := range int(*set.Replicas) {
		pod := h.container(fmt.Sprintf("%s-%d", r.set.Name, i))
		// Add the DNS name that the headless Service gives the pod.
		h.names[pod.name+"."+set.ServiceName+".licenses.svc.cluster.local"] = pod.address
		pods = append(pods, pod)
	}
	spec := set.Template.Spec
	main := spec.Containers[0]
	for _, pod := range pods {
		pod.user = fmt.Sprintf("%d:%d", *spec.SecurityContext.RunAsUser, *spec.SecurityContext.RunAsGroup)
		pod.command = main.Args
		pod.env = append(slices.Clip(pod.env), podVariables(t, main.Env, pod)...)
		mountVolumes(t, r, pod, filepath.Join(dir, "cluster"))
		pod.start()
	}
	for _, pod := range pods {
		pod.waitHealthy(main.StartupProbe.Exec.Command)
		pod.waitHealthy(main.ReadinessProbe.Exec.Command)
		pod.waitHealthy(main.LivenessProbe.Exec.Command)
	}
	// The following code simulates "kubectl port-forward service/seatkeeper 7800:7800".
	forwarded := r.services["seatkeeper"].Spec.Ports[0]
	if forwarded.Port != 7800 {
		t.Errorf("the service has port %d", forwarded.Port)
	}
	h.publish("7800", fmt.Sprintf("%s:%d", pods[1].address, portOf(t, main, forwarded.TargetPort.StrVal)))
	checkRoutes(t, filepath.Join(dir, "secrets", "ca.pem"), "")
	if out := p.run(p.blocks[2]); !strings.Contains(out, "cad") || !strings.Contains(out, "seatkeeper-2") {
		t.Errorf("the last documented commands print\n%s", out)
	}
	checkRoutes(t, filepath.Join(dir, "secrets", "ca.pem"), strings.TrimSpace(p.run("cat secrets/admin.token")))
	p.run("seatkeeper checkout cad --user ann --host ws1")
	for _, pod := range pods {
		pod.stopGracefully()
	}
}

// checkRoutes tries every route at the forwarded port against the manual's table of roles.
func checkRoutes(t *testing.T, caFile, adminToken string) {
	t.Helper()
	cmd := exec.Command("go", "run", "./internal/routetest/check", "https://localhost:7800", caFile, "docs/reference/api-reference.md", adminToken)
	cmd.Dir = "../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}

// podVariables returns a pod's environment variables in order, with references to earlier variables expanded.
func podVariables(t *testing.T, list []corev1.EnvVar, pod *container) (env []string) {
	t.Helper()
	fields := map[string]string{"metadata.name": pod.name, "status.podIP": pod.address}
	known := map[string]string{}
	for _, e := range list {
		value := e.Value
		if e.ValueFrom != nil {
			value = fields[e.ValueFrom.FieldRef.FieldPath]
		}
		for k, v := range known {
			value = strings.ReplaceAll(value, "$("+k+")", v)
		}
		if value == "" || strings.Contains(value, "$(") {
			t.Fatalf("%s is %q", e.Name, value)
		}
		known[e.Name] = value
		env = append(env, e.Name+"="+value)
	}
	return env
}

// mountVolumes puts the volumes of a pod where its container finds them, with the owner
// and the mode that a kubelet gives them.
func mountVolumes(t *testing.T, r *rendered, pod *container, cluster string) {
	t.Helper()
	spec := r.set.Spec.Template.Spec
	volumes := map[string]corev1.Volume{}
	for _, v := range spec.Volumes {
		volumes[v.Name] = v
	}
	group := fmt.Sprint(*spec.SecurityContext.FSGroup)
	for _, m := range spec.Containers[0].VolumeMounts {
		v, to := volumes[m.Name], pod.path(m.MountPath)
		switch {
		case v.Secret != nil:
			from := filepath.Join(cluster, v.Secret.SecretName)
			shell(t, `rm -rf "$2" && mkdir -p "$2" && cp "$1"/* "$2/" && chown -R "0:$3" "$2" && chmod 0755 "$2" && chmod "$4" "$2"/*`, from, to, group, fmt.Sprintf("%04o", *v.Secret.DefaultMode))
		case v.ConfigMap != nil:
			text, there := r.config.Data[m.SubPath]
			if !there || v.ConfigMap.Name != r.config.Name {
				t.Fatalf("%s mounts %s of %s", pod.name, m.SubPath, v.ConfigMap.Name)
			}
			if err := os.WriteFile(to, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		default: // an emptyDir or a persistent volume
			shell(t, `rm -rf "$1" && mkdir -p "$1" && chown "0:$2" "$1" && chmod 2775 "$1"`, to, group)
		}
	}
}

// portOf returns the number of a container's named port.
func portOf(t *testing.T, c corev1.Container, name string) int32 {
	t.Helper()
	i := slices.IndexFunc(c.Ports, func(p corev1.ContainerPort) bool { return p.Name == name })
	if i < 0 {
		t.Fatalf("the container has no port %q", name)
	}
	return c.Ports[i].ContainerPort
}
