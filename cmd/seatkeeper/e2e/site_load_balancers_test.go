//go:build linux

package e2e

import (
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	balancerExamples = "../../../deploy/load-balancers"
	// holdersPerBalancer is the number of clients that hold a seat through each load balancer. Round robin gives each node one.
	holdersPerBalancer = 3
	// balancedClient is the address of the machine that can reach only the balancers.
	balancedClient = "10.9.2.1"
	// officeClient is the address of the only machine that is in access.networks.
	officeClient = "10.9.2.2"
	// nginxBodyLimit is nginx's default limit on the size of a request.
	nginxBodyLimit = 1 << 20
)

// balancedProfile has a short TTL and grace period, because each injected fault must last longer than both together.
var balancedProfile = lease.Profile{Lifespan: 9 * time.Second, Grace: 9 * time.Second}

// balancedSite is a cluster of three nodes with one machine for each example load balancer configuration, and a client machine.
type balancedSite struct {
	*site
	examples []string          // the names of the load balancer machines, which are their config file names without extensions
	ips      map[string]string // by the name of the load balancer machine
}

// The test runs the HAProxy and nginx configurations in deploy/load-balancers unchanged. All of them run at once in front of one
// cluster, so that each fault is injected only once.
func TestLoadBalancerExamplesServeRequestsAndSurviveFaults(t *testing.T) {
	s := newBalancedSite(t)
	s.step("requests", func() {
		for _, name := range s.examples {
			s.checkRequests(name)
		}
	})
	s.step("a proxy without gRPC", func() {
		if out, err := s.try(s.viaBalancer("no-grpc", "seatkeeper run quick -- true")); err == nil || !strings.Contains(out, "not with gRPC") {
			t.Errorf("want an error that says that the proxy does not pass gRPC, got %v:\n%s", err, out)
		}
	})
	s.step("forged addresses", s.checkForgedAddresses)
	s.step("connection strings", s.checkConnectionStrings)
	s.step("faults", s.checkFaults)
	s.step("backups", s.checkBackups)
}

func newBalancedSite(t *testing.T) *balancedSite {
	skipIfShort(t)
	t.Cleanup(func() {
		if t.Skipped() && os.Getenv("REQUIRE_LOAD_BALANCERS") != "" {
			t.Error("the test must not be skipped, because REQUIRE_LOAD_BALANCERS is set")
		}
	})
	for _, program := range []string{"haproxy", "nginx", "curl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs %s: install the Debian package of that name", program)
		}
	}
	s := &balancedSite{site: newSite(t), ips: map[string]string{}}
	files, err := os.ReadDir(balancerExamples)
	if err != nil {
		t.Fatal(err)
	}
	configs := map[string]string{}
	for _, file := range files {
		name := strings.TrimSuffix(file.Name(), filepath.Ext(file.Name()))
		s.examples = append(s.examples, name)
		configs[name] = string(readAll(t, filepath.Join(balancerExamples, file.Name())))
	}
	configs["no-grpc"] = regexp.MustCompile(`(?s)location ~.*?}`).ReplaceAllString(configs["nginx"], "")
	subpath := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindStringSubmatch(sectionOf(t, "docs/deploy/load-balancers.md", "Behind a reverse proxy"))[1]
	configs["no-grpc"] = strings.NewReplacer("\nhttp {", "\nhttp { upstream nodes { server node-1.example.com:7800; }",
		"location / {", subpath+"location / {").Replace(configs["no-grpc"])
	hosts, ips := "", ""
	for i, name := range slices.Sorted(maps.Keys(configs)) {
		s.ips[name] = fmt.Sprint("10.9.1.", i+1)
		hosts += " --host " + name + ".example.com"
		ips += " --host " + s.ips[name]
	}

	s.install("--host $node", "--host $node"+hosts, "tls: {", "trusted_proxies: [10.9.1.0/24]\naccess: {networks: ["+officeClient+"=default]}\ntls: {")
	s.waitUntilHealthy(3)
	s.applyLicense("L-2", "", unsharedFeature("quick", 100, balancedProfile), unsharedFeature("barred", 100, balancedProfile))
	s.sh(`echo 'exclude: [{feature: barred, internet: ` + balancedClient + `/32}]' | seatkeeper policy apply -
echo "$SEATKEEPER_TOKEN" >admin.token
seatkeeper token create --role client >client.token`)

	certificate := shellBlocks(sectionOf(t, "docs/deploy/load-balancers.md", "Certificates"))[0]
	s.sh(strings.Replace(certificate, " --host licenses.example.com", hosts+ips, 1) + `
mkdir /etc/haproxy /etc/nginx
cat pki/balancer.pem pki/balancer-key.pem >/etc/haproxy/seatkeeper.pem
cp pki/balancer.pem /etc/nginx/seatkeeper.pem
cp pki/balancer-key.pem /etc/nginx/seatkeeper-key.pem
cp pki/ca.pem /etc/haproxy/seatkeeper-ca.pem
cp pki/ca.pem /etc/nginx/seatkeeper-ca.pem
printf 'haproxy:x:901:901::/:/bin/false\nwww-data:x:902:902::/:/bin/false\n' >>/etc/passwd
printf 'haproxy:x:901:\nwww-data:x:902:\n' >>/etc/group
machine client ` + balancedClient)
	s.sh(dropPackets("client", 1, 2, 3))
	for name, config := range configs {
		s.startBalancer(name, s.ips[name], config)
	}
	for name := range configs {
		s.waitForCount(s.viaBalancer(name, "curl -fsS $SEATKEEPER_ADDR/v1/sys/health?standbyok -o /dev/null -w '%{http_code}'"), "200", 1)
	}
	if out, err := s.try(s.viaBalancer("node-1", "curl -sS --connect-timeout 0.5 $SEATKEEPER_ADDR/livez")); !strings.Contains(out, "(28)") {
		t.Fatalf("want a timeout when the client connects to a node, got %v: %s", err, out)
	}
	return s
}

func (s *balancedSite) applyLicense(id, comments string, features ...dev.SampleFeature) {
	document := writeTempFile(s.t, id+".txt", string(dev.SampleLicense(id, dev.DevVendorName, features, time.Now().AddDate(0, 0, -1)))+comments)
	s.sh(fmt.Sprintf("seatkeeper license sign %s --key *.signer.key --out %s.lic\nseatkeeper license apply %[2]s.lic", document, id))
}

func (s *balancedSite) startBalancer(name, address, config string) {
	program := "nginx -g \"daemon off;\" -c"
	if strings.HasPrefix(name, "haproxy") {
		program = "haproxy -db -f"
	}
	s.sh(fmt.Sprintf(`machine %[1]s %[2]s
echo %[2]s %[1]s.example.com >>/etc/hosts
cp %[3]s /mnt/%[1]s/root/config
ssh %[1]s 'mount -t tmpfs run /run; mkdir /var/lib/haproxy /var/lib/nginx /var/log/nginx; ln -s ../journal /var/log/nginx/error.log
%[4]s /root/config >>/var/log/journal 2>&1 &'`, name, address, writeTempFile(s.t, name, config), program))
}

// dropPackets returns commands that make a machine's packets to the given nodes vanish, as they do at a firewall. It
// addresses them to a network card that does not exist.
func dropPackets(machine string, nodes ...int) string {
	script := ""
	for _, i := range nodes {
		script += fmt.Sprintf("ssh %s ip neighbor replace 10.9.0.%d lladdr 02:00:00:00:00:01 dev eth0 nud permanent\n", machine, i)
	}
	return script
}

// viaBalancer returns a command that runs a script on the client machine, with only a balancer's address, the CA certificate
// and a client's access token.
func (s *balancedSite) viaBalancer(balancer, script string) string {
	script = `cd /mnt/admin
export SEATKEEPER_ADDR=https://` + balancer + `.example.com:7800 SEATKEEPER_TOKEN=$(cat client.token)
export SEATKEEPER_CACERT=pki/ca.pem CURL_CA_BUNDLE=pki/ca.pem
` + script
	return "ssh client '" + strings.ReplaceAll(script, "'", `'\''`) + "'"
}

// checkRequests sends each kind of request three times, so that round robin passes it to every node.
func (s *balancedSite) checkRequests(balancer string) {
	// The client sends a false address in X-Forwarded-For, which must not let it bypass the policy.
	const post = `curl -sS -w ' status=%%{http_code}' -H "Authorization: Bearer $SEATKEEPER_TOKEN" -H 'X-Forwarded-For: 10.9.3.3' $SEATKEEPER_ADDR/v1/checkout ` +
		`-d '{"session_id":"'$(tr -d - </proc/sys/kernel/random/uuid)'","session_secret":"s","seq":1,"feature":"%s","user":"bob","host":"ws2"}'`
	for _, c := range []struct{ script, want string }{
		{"seatkeeper run quick -- echo started", `^started\n$`},
		{"seatkeeper run barred -- true || true", `exclude`},
		{fmt.Sprintf(post, "quick"), `"leases".*status=200$`},
		{fmt.Sprintf(post, "barred"), `exclude.*status=403$`},
		{"curl -fsS $SEATKEEPER_ADDR/ui/", `>Seatkeeper</title>`},
		// The stream never ends, so the event arrives only if the balancer does not buffer it.
		{`{ curl -sSN -H "Authorization: Bearer $(cat admin.token)" $SEATKEEPER_ADDR/ui/events & echo $! >curl.pid; } | grep -m1 ^event:; kill $(cat curl.pid) || true`, `event: frame`},
	} {
		for range 3 {
			if out, err := s.try(s.viaBalancer(balancer, c.script)); err != nil || !regexp.MustCompile("(?s)"+c.want).MatchString(out) {
				s.t.Errorf("%s: %s: want %q, got %v:\n%.1000s", balancer, c.script, c.want, err, out)
				break
			}
		}
	}
}

// checkForgedAddresses checks that no example lets a caller claim an address in access.networks.
func (s *balancedSite) checkForgedAddresses() {
	// The neighbor is in the trusted network, so the nodes would look past its address if a proxy only appended it.
	s.sh("machine office " + officeClient + "; machine neighbor 10.9.1.200")
	for _, name := range append(slices.Clone(s.examples), "no-grpc") {
		url := "https://" + name + ".example.com:7800"
		if name == "no-grpc" {
			url += "/licenses"
		}
		const forged = "-H X-Forwarded-For:" + officeClient
		for _, c := range []struct{ machine, header, want string }{{"office", "", "200"}, {"client", forged, "401"}, {"neighbor", forged, "401"}} {
			if c.machine == "neighbor" && (name == "haproxy-tcp" || name == "haproxy-leader") {
				continue // these pass TLS through, so the neighbor is itself a trusted proxy
			}
			got := s.sh(fmt.Sprintf("ssh %s curl -sSL --cacert /mnt/admin/pki/ca.pem -o /dev/null -w %%{http_code} %s %s/v1/whoami", c.machine, c.header, url))
			if got != c.want {
				s.t.Errorf("%s from the machine %s: status %s, want %s", url, c.machine, got, c.want)
			}
		}
	}
}

// checkConnectionStrings uses connection strings through the examples that terminate TLS.
func (s *balancedSite) checkConnectionStrings() {
	stringFor := func(flags string) string {
		return strings.TrimSpace(s.sh("seatkeeper connection-string --new-token " + flags + " 2>/dev/null"))
	}
	// The cluster's CA acts as a public CA where a command has this setting.
	const publicCA = "SSL_CERT_FILE=/mnt/admin/pki/ca.pem"
	for _, name := range []string{"haproxy-http", "nginx"} {
		for _, address := range []string{name + ".example.com", s.ips[name]} {
			text := stringFor("--address " + address)
			for _, command := range []string{"connect " + text, "run quick -- true", "health"} {
				if _, err := s.try("ssh client HOME=/root seatkeeper " + command); err != nil {
					s.t.Errorf("through %s: %v", address, err)
				}
			}
			if out, _ := s.try("ssh client seatkeeper doctor --addr " + text); !strings.Contains(out, "presents a certificate for "+address) {
				s.t.Errorf("doctor does not accept the certificate of %s:\n%s", address, out)
			}
		}
	}
	s.sh("rm -rf /mnt/client/root/.config; echo " + s.ips["nginx"] + " unlisted.example.com >>/etc/hosts")
	unlisted := stringFor("--address unlisted.example.com")
	s.fails("ssh client seatkeeper status --addr "+unlisted, "not valid for this address")
	s.fails("ssh client seatkeeper doctor --addr "+unlisted, "FAIL  tls/name")

	s.sh("ssh client " + publicCA + " seatkeeper token whoami --addr " + stringFor("--address nginx.example.com --system-ca"))
	otherCA := connection.String{Addresses: []string{"https://nginx.example.com:7800"}, Trust: connection.Trust{Fingerprints: []connection.Fingerprint{{1}}, NodeName: "node.seatkeeper"}}
	s.fails("ssh client "+publicCA+" seatkeeper token whoami --addr "+otherCA.Encode(), "not from the CA")
}

func (s *balancedSite) checkFaults() {
	s.makeLeader(1)
	// Wait until HAProxy routes requests to the new leader, node 1, so that the clients started below connect to that node.
	s.waitForCount(s.viaBalancer("haproxy-leader", `for i in 1 2 3; do curl -sS -o /dev/null -w '%{http_code}' $SEATKEEPER_ADDR/v1/sys/health; done`), "200", 3)
	for _, name := range s.examples {
		for i := range holdersPerBalancer {
			log := fmt.Sprintf("%s.%d.holder", name, i)
			s.sh(s.viaBalancer(name, fmt.Sprintf(`{ seatkeeper run quick --user holder --host %s --on-lost term -- sh -c 'echo started; exec sleep infinity' || echo "exit code $?"; } >%s 2>&1 &`, name, log)))
			s.waitForCount("cat "+log, "started\n", 1)
		}
	}

	s.makeLeader(2)
	s.checkHolders("a leader transfer")

	// Node 1 is no longer the leader, but these load balancers must still have their earlier connections to it.
	for _, name := range []string{"haproxy-tcp", "haproxy-leader"} {
		if s.sh("ssh "+name+" ss -Htn state established dst 10.9.0.1") == "" {
			s.t.Errorf("%s has no connection to node-1, so the partition would not test it", name)
		}
	}
	s.sh(dropPackets("node-1", 2, 3) + dropPackets("node-2", 1) + dropPackets("node-3", 1))
	s.waitForCount("curl -sS --cacert pki/ca.pem -o /dev/null -w '%{http_code}' https://node-1.example.com:7800/readyz", "503", 1)
	s.checkHolders("the partition of a follower")
	s.sh(onMachines("ip neighbor flush dev eth0 nud permanent", 1, 2, 3))
	s.waitUntilHealthy(3)

	s.makeLeader(2)
	s.sh(onMachines("systemctl power-cut", 2))
	s.checkHolders("a leader kill")
}

// checkHolders waits long enough for any lease to expire if the fault had stopped its heartbeats. It then checks that all clients
// are still running and still have their leases.
func (s *balancedSite) checkHolders(fault string) {
	s.t.Helper()
	elapse(s.t, balancedProfile.Lifespan+balancedProfile.Grace+2*time.Second)
	if out := s.sh("grep -vx started *.holder || true"); strings.Contains(out, "lost the seat") || strings.Contains(out, "exit code") {
		s.t.Fatalf("holders lost their seats after %s:\n%s", fault, out)
	}
	s.waitForCount("seatkeeper leases", " holder ", holdersPerBalancer*len(s.examples))
}

// checkBackups saves and restores a backup through each balancer, while node 2 is still down.
func (s *balancedSite) checkBackups() {
	var padding strings.Builder
	for i := range 8 {
		for padding.Reset(); padding.Len() < 240<<10; {
			padding.WriteString("# " + rand.Text() + rand.Text() + "\n")
		}
		s.applyLicense(fmt.Sprint("large-", i), padding.String(), sampleFeature("cad", 1, balancedProfile))
	}
	for _, name := range s.examples {
		s.sh(s.viaBalancer(name, `SEATKEEPER_TOKEN=$(cat admin.token)
for i in 1 2; do seatkeeper snapshot save --force backup; done
for i in 1 2; do seatkeeper snapshot restore --yes backup; done`))
		if size := len(readAll(s.t, filepath.Join(s.dir, "admin/backup"))); size <= nginxBodyLimit {
			s.t.Errorf("the backup has only %d bytes, so it does not test the limit on request sizes", size)
		}
	}
}
