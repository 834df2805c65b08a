//go:build linux

package e2e

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// podmanSetup lets podman run inside a systemd-nspawn container, which has no kernel keyring, and an overlay as its root.
const podmanSetup = `printf '[containers]\nkeyring=false\ndefault_sysctls=[]\n' >/etc/containers/containers.conf
	printf '[storage]\ndriver="vfs"\nrunroot="/run/containers/storage"\ngraphroot="/var/lib/containers/storage"\n' >/etc/containers/storage.conf`

// The test follows the Docker Compose section of docs/deploy/containers.md on one host, but starts the services with podman.
func TestRunbookImageRunsUnderPodman(t *testing.T) {
	const host = 5
	d := startDrill(t, host)
	defer d.shutDown(host)
	file := readCompose(t)
	names := slices.Sorted(maps.Keys(file.Services))
	blocks := containerBlocks(t, "Docker Compose")
	onHost := func(script string) string { return onMachines("cd /root\n"+script, host) }
	key := d.signLicense(sampleFeature("cad", 2, siteProfile))
	mustExec(t, "cp", composeDir+"/seatkeeper.yaml", "/mnt/admin")
	d.sh(onHost("mv /mnt/admin/floating.lic /mnt/admin/seatkeeper.yaml .; chmod 644 seatkeeper.yaml\n" + podmanSetup))
	image := regexp.MustCompile(`seatkeeper:(\S+)`).FindStringSubmatch(d.sh(onHost("podman load --quiet --input /mnt/admin/image.tar")))
	if image == nil {
		t.Fatal("podman has loaded no image with the name seatkeeper")
	}
	d.sh(onHost(strings.NewReplacer("$(hostname -f)", "10.9.0.5", "v0.1.0", image[1], "acme+1b2c3d4e+AbCd", key, "sudo ", "").Replace(blocks[0])))

	for _, name := range names {
		d.sh(onHost(". ./.env\n" + podmanRun(file, names, name)))
	}
	waitUntilHealthy := func(names ...string) {
		t.Helper()
		for _, name := range names {
			check := strings.Join(file.Services[name].Healthcheck.Test[1:], " ")
			d.waitForOutput(onHost("podman exec "+name+" "+check+" && echo passed || podman logs --tail 20 "+name), "passed\n")
		}
	}
	waitUntilHealthy(names...)
	d.succeeds(onHost(". ./.env\n"+blocks[2]+"\nexport -p >admin.env"), "cad", "node-3")

	d.sh(onHost(". ./admin.env; seatkeeper checkout cad --user ann; podman stop --time 20 node-1"))
	d.succeeds(onHost("podman inspect --format 'code {{.State.ExitCode}}.' node-1"), "code 0.")
	d.sh(onHost(". ./admin.env; seatkeeper run cad --user bob --timeout 1m -- true"))

	// A new container finds the node's data in its volume.
	d.sh(onHost(". ./.env; podman rm node-1\n" + podmanRun(file, names, "node-1")))
	waitUntilHealthy("node-1")
	d.waitForOutput(onHost(". ./admin.env; "+autopilotState), "Healthy: true\nFailure Tolerance: 1")
}

// podmanRun translates a service of the Compose file into a shell command. The containers share the host's network, and each has
// its own loopback address. Their limits are low, because they must not exceed those of the test machine.
func podmanRun(file composeFile, names []string, name string) string {
	service := file.Services[name]
	args := []string{"podman run --detach --cgroups disabled --network host --ulimit nofile=4096 --ulimit nproc=4096",
		"--name", name, "--hostname", service.Hostname, fmt.Sprint("--read-only=", service.ReadOnly), "--read-only-tmpfs=false"}
	add := func(flag string, values ...string) {
		for _, value := range values {
			args = append(args, flag, `"`+value+`"`)
		}
	}
	add("--cap-drop", service.CapDrop...)
	for _, option := range service.SecurityOpt {
		add("--security-opt", strings.TrimSuffix(option, ":true"))
	}
	add("--volume", service.Volumes...)
	for _, m := range service.Configs {
		add("--volume", file.Configs[m.Source].File+":"+m.Target+":ro")
	}
	for _, m := range service.Secrets {
		add("--volume", file.Secrets[m.Source].File+":"+path.Join("/run/secrets", m.Target)+":ro")
	}
	for key, value := range service.Environment {
		add("--env", key+"="+value)
	}
	for i, other := range names {
		ip := fmt.Sprint("127.0.1.", i+1)
		add("--add-host", other+":"+ip)
		if other == name {
			port, _, _ := strings.Cut(service.Ports[0], ":")
			add("--env", "SEATKEEPER_API_BIND=0.0.0.0:"+port, "SEATKEEPER_RAFT_BIND="+ip+":7801", "SEATKEEPER_GOSSIP_BIND="+ip+":7802")
		}
	}
	return strings.Join(slices.Concat(args, []string{`"` + service.Image + `"`}, service.Command), " ")
}
