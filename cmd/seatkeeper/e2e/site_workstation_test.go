//go:build linux

package e2e

import (
	"errors"
	"strings"
	"testing"
)

// The tests in this file follow docs/use/workstations.md and docs/deploy/rollout.md. The machines node-4 and node-5 are workstations.

// withoutSettings makes a script that runs seatkeeper on a machine, with an empty environment.
func withoutSettings(arguments string, machine int) string {
	return onMachines("env -i PATH=/usr/bin:/bin /mnt/bin/seatkeeper "+arguments, machine)
}

func TestSiteConnectionStringConfiguresWorkstation(t *testing.T) {
	s := newSite(t)
	s.initAndJoin()
	s.waitUntilHealthy(3)
	const checkout = "run cad --timeout 1m -- echo started"
	text := strings.TrimSpace(s.sh(withoutSettings("connection-string --new-token 2>/dev/null", 1)))
	s.step("only administrative commands use admin.yaml", func() {
		s.succeeds(withoutSettings("token whoami", 1), "admin")
		s.fails(withoutSettings(checkout, 1), "the server uses TLS")
		s.fails(withoutSettings("lmutil lmstat -a -c 7800@10.9.0.1", 4), "(-97,121)", "the server uses TLS")
		s.fails(withoutSettings("status", 4), "seatkeeper connect")
	})
	s.step("a connection string of another cluster is refused", func() {
		s.sh(onMachines("seatkeeper init", 5))
		foreign := strings.TrimSpace(s.sh(withoutSettings("connection-string --new-token --address 10.9.0.1 2>/dev/null", 5)))
		s.fails(withoutSettings("connect "+foreign, 4), "nothing was saved", "not from the CA")
		s.fails(withoutSettings("doctor --addr "+foreign, 4), "FAIL  tls/chain", "inspects TLS", "new connection string")
		s.sh(onMachines(powerCut, 5))
	})
	s.step("a connection string replaces an address", func() {
		s.succeeds(withoutSettings("--addr "+text+" "+checkout, 4), "started")
		s.succeeds(asClient("seatkeeper --addr 7800@10.9.0.2 "+checkout), "started")
		for _, mistake := range []string{text, "status --addr " + text[:100], "status --addr " + text + ",10.9.0.1"} {
			if out, _ := s.try(withoutSettings(mistake, 4) + " >out 2>&1 || cat out"); out == "" || strings.Contains(out, text[:40]) {
				t.Errorf("want an error without the string, got: %s", out)
			}
		}
	})
	s.step("a saved connection string works while a node is down", func() {
		s.succeeds(withoutSettings("connect "+text, 4), "/root/.config/seatkeeper/connection.txt")
		s.succeeds(onMachines("stat -c %a /root/.config/seatkeeper/connection.txt", 4), "600")
		s.sh(onMachines(powerCut, 1))
		s.succeeds(withoutSettings(checkout, 4), "started")
		s.waitForOutput(withoutSettings("token whoami", 1), "admin")
		s.sh(onMachines(boot, 1))
		s.waitUntilHealthy(3)
	})
	s.step("messages name the setting that is wrong", func() {
		s.fails(onMachines("SEATKEEPER_TOKEN=old seatkeeper "+checkout, 4), "the access token is from SEATKEEPER_TOKEN")
		s.fails(onMachines("SEATKEEPER_TENANT=lbb seatkeeper "+checkout, 4), "the tenant is from SEATKEEPER_TENANT")
		s.fails(onMachines("SEATKEEPER_ADDR=10.9.0.1 seatkeeper "+checkout, 4), "the address is from SEATKEEPER_ADDR")
		unknown := "SEATKEEPER_TOKEN=skt_0123456789abcdef_" + strings.Repeat("0", 64)
		if out, _ := s.try(onMachines(unknown+" seatkeeper doctor -q", 4)); strings.Count(out, "FAIL  token") != 3 || strings.Contains(out, "restart") {
			t.Errorf("with an unknown token, the doctor says:\n%s", out)
		}
	})
	s.step("a rotation of the CA needs one new connection string", func() {
		install := func(from, to string) {
			s.sh(onMachines("cat /mnt/admin/"+from+" >/etc/seatkeeper/"+to+"; systemctl reload seatkeeper", 1, 2, 3))
		}
		s.sh("seatkeeper tls ca create --dir next; cat next/ca.pem >>ca.pem")
		install("ca.pem", "ca.pem")
		var both string
		eventually(t, "the string has both CAs", func() error {
			both = strings.TrimSpace(s.sh("seatkeeper connection-string --token-file /mnt/node-4/root/.config/seatkeeper/connection.txt"))
			if len(both) <= len(text) {
				return errors.New("it has one")
			}
			return nil
		})
		s.sh(withoutSettings("connect "+both, 4))
		install("next/ca-key.pem", "ca-key.pem")
		s.waitForOutput(withoutSettings("token whoami --addr "+text, 4), "not from the CA")
		s.succeeds(withoutSettings(checkout, 4), "started")
	})
	s.step("the machine's file holds at most a client's token", func() {
		s.sh("seatkeeper token create --role operator >operator.token; seatkeeper connection-string --token-file operator.token >operator.txt")
		s.fails(withoutSettings("connect - --machine </mnt/admin/operator.txt", 5), "nothing was saved")
		s.succeeds("umask 077; seatkeeper connection-string --new-token --user ann | "+withoutSettings("connect - --machine", 5), "will act for that user")
		s.succeeds(onMachines("env -i PATH=/usr/bin:/bin setpriv --reuid 901 --regid 901 --clear-groups /mnt/bin/seatkeeper "+checkout, 5), "started")
		s.succeeds(withoutSettings("token whoami", 1), "admin")
	})
}

func TestSiteClientConnectsByRoundRobinDNSWhileAFollowerIsPartitioned(t *testing.T) {
	s := newSite(t)
	s.initAndJoin()
	s.sh(`printf '10.9.0.%s licenses.example.com\n' 1 2 3 >>/etc/hosts
		seatkeeper tls ca create --dir corporate; seatkeeper tls cert create api --dir corporate --peer-name licenses.example.com`)
	s.sh(onMachines("install -o seatkeeper /mnt/admin/corporate/api*.pem /etc/seatkeeper;"+
		editConfig(`s|^  peer_name.*|&\n  api_cert: /etc/seatkeeper/api.pem\n  api_key: /etc/seatkeeper/api-key.pem|`)+"; systemctl reload seatkeeper", 1, 2, 3))
	s.waitUntilHealthy(3)
	s.makeLeader(3)
	s.sh(onMachines("ip rule add to 10.9.0.2 prohibit; ip rule add to 10.9.0.3 prohibit", 1))
	s.waitForOutput(`curl -sk https://10.9.0.1:7800/v1/sys/health?standbyok -o /dev/null -w '%{http_code}'`, "503")
	s.sh("SEATKEEPER_ADDR=https://10.9.0.3:7800")
	for _, trust := range []string{"", "--system-ca"} {
		text := strings.TrimSpace(s.sh("seatkeeper connection-string --new-token --address licenses.example.com " + trust + " 2>/dev/null"))
		s.succeeds(onMachines("SSL_CERT_FILE=/mnt/admin/corporate/ca.pem SEATKEEPER_ADDR="+text+" seatkeeper run cad --timeout 1m -- echo started", 4), "started")
	}
}
