//go:build linux

package chart

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

const (
	hostName = "licenses.test"
	// engineSocket is in the private /run of the test's mount namespace.
	engineSocket = "unix:///run/engine.sock"
)

// This test follows the Docker Compose section of the manual with Docker and Compose themselves. As on most Debian and Ubuntu
// hosts, only /etc/hosts has the host's name.
func TestDocumentedComposeInstallationWorksWithDocker(t *testing.T) {
	docker := os.Getenv("UNPACKED_DOCKER")
	if docker == "" {
		t.Skip("make test-compose runs this test")
	}
	for name, address := range map[string]string{"loopback": "127.0.1.1", "lan": "10.88.0.1"} {
		t.Run(name, func(t *testing.T) {
			if os.Getenv("INSIDE") == "" {
				nameCgroup(t)
			}
			if reexecInNamespaces(t) {
				followComposeGuide(t, docker, address)
			}
		})
	}
}

// nameCgroup chooses the cgroup of the containers, and removes it when the test's namespaces are gone.
func nameCgroup(t *testing.T) {
	name := fmt.Sprint("seatkeeper-compose-", os.Getpid())
	t.Setenv("CONTAINERS_CGROUP", name)
	t.Cleanup(func() {
		shell(t, `find /sys/fs/cgroup -ignore_readdir_race -depth -type d \( -name "$1" -o -path "*/$1/*" \) -delete`, name)
	})
}

func followComposeGuide(t *testing.T, docker, address string) {
	h, dir := newHost(t), t.TempDir()
	key, bin := createVendor(t, h, dir)
	startEngine(t, docker, address)

	suffix := "-linux-" + runtime.GOARCH + ".tar"
	version := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(h.imageFile), "seatkeeper-"), suffix)
	shell(t, `cp ../../deploy/compose/* "$1" && cp "$2" "$1/$3" && mkdir "$1/.docker" && ln -s "$4/cli-plugins" "$1/.docker"`,
		dir, h.imageFile, "seatkeeper-image-"+version+suffix, docker)
	p := openPage(t, "Docker Compose", dir, "v0.1.0", version, "-linux-amd64.tar", suffix, "acme+1b2c3d4e+AbCd", key)
	p.bin = bin
	p.mockCommand("sudo", `exec "$@"`)
	p.mockCommand("docker", fmt.Sprintf(`DOCKER_HOST=%s exec '%s/usr/bin/docker' "$@"`, engineSocket, docker))
	p.waitFor("docker version")
	for _, block := range p.blocks {
		p.run(block)
	}
	p.run("seatkeeper checkout cad --user ann --host ws1")

	// A follower forwards a JSON call to the leader's advertised address, which has the host's name.
	const everyNodeServes = `seatkeeper status | tee status.txt
[ "$(grep -c '^node-' status.txt)" = 3 ]
if grep -q unreachable status.txt; then exit 1; fi
seatkeeper operator autopilot state | grep 'Failure Tolerance: 1'
for port in 7800 7810 7820; do
  curl -sS --max-time 10 --cacert secrets/ca.pem -H "Authorization: Bearer $SEATKEEPER_TOKEN" https://$SEATKEEPER_HOST:$port/v1/leases | grep '"ann"'
done
seatkeeper run cad --user bob -- true`
	p.waitFor(everyNodeServes)
	p.run("docker compose restart node-1")
	p.waitFor(everyNodeServes)
	p.run("docker compose down\ndocker compose up -d --wait")
	p.waitFor(everyNodeServes)
	p.run("docker compose down --volumes")
}

// startEngine gives the test's namespaces a host name, the firewall that the manual describes, and a Docker engine. The
// read-only mounts keep the engine from changing the machine's kernel settings and files.
func startEngine(t *testing.T, docker, address string) {
	t.Helper()
	shell(t, `hostname "$1"
printf '127.0.0.1 localhost\n%s %s\n' "$2" "$1" >/run/hosts
echo 'nameserver 127.0.0.1' >/run/resolv.conf
echo '{}' >/run/daemon.json
mount --bind /run/hosts /etc/hosts
if [ -e /etc/resolv.conf ]; then mount --bind /run/resolv.conf /etc/resolv.conf; fi
for dir in /proc/sys/kernel /opt; do mount --bind -o ro $dir $dir; done
iptables -P INPUT DROP
iptables -A INPUT -i lo -j ACCEPT
iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT
for port in 7800 7810 7820; do iptables -A INPUT -p tcp --dport $port -j ACCEPT; done`, hostName, address)
	log, err := os.Create("/run/engine.log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	// The cgroup's name is relative, so the containers stay within the limits of the test.
	engine := exec.Command(docker+"/usr/sbin/dockerd", "--host", engineSocket, "--config-file", "/run/daemon.json", "--data-root", "/run/engine",
		"--dns", "127.0.0.1", "--exec-opt", "native.cgroupdriver=cgroupfs", "--cgroup-parent", os.Getenv("CONTAINERS_CGROUP"))
	engine.Env = []string{"PATH=" + docker + "/usr/bin:" + docker + "/usr/sbin:" + os.Getenv("PATH")}
	engine.Stdout, engine.Stderr = log, log
	if err := engine.Start(); err != nil { // it ends with the test's PID namespace
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of the engine:\n%s", shell(t, "tail -n 20 /run/engine.log"))
		}
	})
}

// waitFor repeats a block of commands until it succeeds.
func (p *page) waitFor(block string) {
	p.t.Helper()
	for deadline := time.Now().Add(hangTimeout); time.Now().Before(deadline); time.Sleep(time.Second) {
		if _, err := p.try(block); err == nil {
			return
		}
	}
	p.run(block)
}
