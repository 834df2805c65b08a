//go:build linux

package e2e

import (
	"strings"
	"testing"
)

func TestSiteAdministrativeCommandsWorkOnEveryNode(t *testing.T) {
	s := newSite(t)
	s.initAndJoin()
	s.waitUntilHealthy(3)
	const withConfig = " --config " + nodeConfig
	s.sh("seatkeeper token create --role admin >admin.token")
	withToken := func(arguments string, machine int) string {
		return onMachines("env -i SEATKEEPER_TOKEN_FILE=/mnt/admin/admin.token /mnt/bin/seatkeeper "+arguments, machine)
	}
	// check continues after a failure, because the cases are independent.
	check := func(script string, wants ...string) string {
		t.Helper()
		out, _ := s.try(script)
		for _, want := range wants {
			if !strings.Contains(out, want) {
				t.Errorf("%s\nlacks %q:\n%s", script, want, out)
			}
		}
		return out
	}

	s.step("root needs no address or CA", func() {
		check(withToken("status", 2), "cad")
		check(withToken("doctor -q", 2), "3 nodes answered")
		check(withoutSettings("health", 2), "ok\n")
		check(withToken("run cad -- /bin/true", 2), "the server uses TLS")
	})
	s.step("messages say how root gets an access token", func() {
		for _, command := range []string{"status", "doctor -q", "status" + withConfig, "doctor -q" + withConfig} {
			check(withoutSettings(command, 2), "acl bootstrap --reset"+withConfig)
		}
		check(withoutSettings("acl bootstrap --reset", 1)+" || "+withoutSettings("acl bootstrap --reset", 2)+" || "+withoutSettings("acl bootstrap --reset", 3), "skt_")
	})
	s.step("a saved connection has precedence, and a refusal names its file", func() {
		const userFile, machineFile = "/root/.config/seatkeeper/connection.txt", "/etc/seatkeeper-client/connection.txt"
		text := strings.TrimSpace(s.sh("seatkeeper connection-string --new-token 2>/dev/null"))
		s.sh(withoutSettings("connect "+text, 1))
		check(withoutSettings("token list", 1), "forbidden", "the access token is from "+userFile)
		s.sh(withoutSettings("connect --machine "+text, 2))
		check(withoutSettings("token list", 2), "forbidden", "the access token is from "+machineFile)
		s.sh(onMachines("rm -f "+userFile+" "+machineFile, 1, 2))

		s.sh(`sed 's/token: .*/token: old/' admin.yaml >old.yaml`)
		check(withoutSettings("token list --config /mnt/admin/old.yaml", 1), "the access token is from /mnt/admin/old.yaml")
		check(withoutSettings("doctor -q --config /mnt/admin/old.yaml", 1), "the access token is from /mnt/admin/old.yaml")
	})
	s.step("the node's own server is down", func() {
		s.sh(onMachines("systemctl stop seatkeeper; sed -i /members_from/d "+adminConfig, 1))
		s.waitForOutput("seatkeeper token list", "first admin token")
		check(withoutSettings("token list", 1), "first admin token")
		s.sh(onMachines("rm "+adminConfig, 1))
		check(withToken("token list", 1), "first admin token")
		check(withToken("token list"+withConfig, 1), "first admin token")
		check(withToken("doctor -q", 1), "2 nodes answered")
		if out := check(withToken("doctor -q"+withConfig, 1), "2 nodes answered"); strings.Contains(out, "doctor --config FILE") {
			t.Errorf("doctor recommends the command that is running:\n%s", out)
		}
		s.sh(onMachines("systemctl start seatkeeper", 1))
		s.waitUntilHealthy(3)
	})
	s.step("a wrong address comes first", func() {
		s.sh(onMachines("sed s/10.9.0.2:/10.9.0.77:/ "+nodeConfig+" >/root/moved.yaml; chmod 600 /root/moved.yaml", 2))
		out := check(withToken("doctor -q --config /root/moved.yaml", 2), "FAIL")
		if first, _, _ := strings.Cut(out, "\n"); !strings.Contains(first, "WARN  name: api.advertise") {
			t.Errorf("the first finding is not the wrong address:\n%s", out)
		}
	})
	s.step("a retired host is not contacted", func() {
		s.sh("seatkeeper operator raft retire-peer node-3 --untrusted")
		s.waitForCount(onMachines("cat /var/lib/seatkeeper/api-addresses", 2), "10.9.0.3", 0)
		if out := check(withToken("doctor", 2), "2 nodes answered"); strings.Contains(out, "10.9.0.3:7800") {
			t.Errorf("doctor contacts the retired host:\n%s", out)
		}
	})
}
