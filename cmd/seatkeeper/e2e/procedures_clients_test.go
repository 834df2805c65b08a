//go:build linux

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// The tests in this file follow docs/use/denied.md, and the sections of docs/operate/troubleshooting.md about clients and seats.

// clientFlags are the flags that connect a machine that is not a node to the cluster.
const clientFlags = " --addr https://10.9.0.1:7800 --cacert /mnt/admin/ca.pem"

// signLicenseScript returns a script that writes ID.lic, a license with five seats of a feature.
func signLicenseScript(id, feature, attributes string) string {
	script, _, _ := strings.Cut(applyLicenseCommands(id, feature, attributes), "; seatkeeper license apply")
	return script
}

func TestProcedureUserWasDeniedASeat(t *testing.T) {
	p := startProcedure(t, "A user was denied a seat")
	p.sh("echo 'exclude: [{feature: cad, user: eve}]' >policy.yaml; seatkeeper policy apply policy.yaml")
	p.fails(asClient("seatkeeper checkout cad --user eve"), "excluded")
	p.waitForOutput(p.command("seatkeeper policy show"), "eve")
	p.fails(asClient("seatkeeper checkout cad:2.0 --user carl"), "version")
	p.sh(asClient("seatkeeper checkout cad -n 4 --user dora --host ws3"))
	p.fails(asClient("seatkeeper checkout cad --user bob --host ws2"), "no_seats")
	p.waitForOutput(p.command("seatkeeper denials"), "REASON", "excluded", "user eve may not use cad", "version", "no_seats")

	p = p.procedure("Find the reason")
	p.waitForOutput(asClient(p.command("seatkeeper preview", "FEATURE", "cad")), "5 of 5")
	p.sh("seatkeeper token create --role client --user bob >bob.token")
	p.waitForOutput(onMachines("export SEATKEEPER_TOKEN_FILE=/mnt/admin/bob.token; "+p.command("seatkeeper denials")+clientFlags, 4), "REASON", "no_seats")
	p.waitForOutput(asClient(p.command("seatkeeper doctor -q")), "WARN  pool: cad", "skipped")

	p = p.procedure("A user was denied a seat")
	p.waitForOutput(withToken("operator", p.command("seatkeeper doctor -q")+clientFlags, 4), "WARN  pool: cad", "has no free seat: 5 of 5", "do:")

	p.sh(signLicenseScript("L-2", "cad", "expiry: never"))
	p.waitForOutput(p.command("seatkeeper doctor FILE", "FILE", "L-2.lic"), "license L-2 from acme can be applied")

	p = p.procedure("See who holds the seats")
	holders := onMachines("export SEATKEEPER_TOKEN_FILE=/mnt/admin/bob.token; "+p.command("seatkeeper leases", "FEATURE", "cad")+clientFlags, 4)
	p.waitForCount(holders, " dora ", 0)
	p.sh(onMachines(editConfig("s/^# access:/access:/")+"; systemctl reload seatkeeper", 1, 2, 3))
	p.waitForOutput(holders, " dora ")

	p = p.procedure("Wait for a seat")
	p.sh(asClient(p.command("seatkeeper run", "FEATURE", "cad --user bob", "PROGRAM", "echo started") + " >bob.log 2>&1 &"))
	p.waitForOutput("seatkeeper queue", " bob ")
	p.sh("seatkeeper license apply L-2.lic")
	p.waitForOutput("cat bob.log", "started")
	p.checkServing(3)
}

func TestProcedureAllSeatsAreInUse(t *testing.T) {
	p := startProcedure(t, "All seats are in use")
	p.sh(asClient("seatkeeper checkout cad -n 2 --user crashed --host ws2"))
	p.sh("seatkeeper booking create job-1 cad=2 --for 1h")
	p.fails(asClient("seatkeeper checkout cad --user bob"), "no_seats")
	p.waitForOutput(p.command("seatkeeper leases"), " ann ", "ws1", "expiring")
	p.waitForOutput(p.command("seatkeeper booking list"), "job-1")

	p.sh(asClient("seatkeeper run cad --user bob --wait 1h -- sleep 1d >bob.log 2>&1 &"))
	p.waitForOutput(p.command("seatkeeper queue"), " bob ")
	kill := p.command("seatkeeper kill")
	p.succeeds(kill, "ws1")
	p.checkSeatKept()
	p.sh(strings.TrimSuffix(kill, " --dry-run"))
	p.waitForOutput("kill -0 $(cat ann.pid) || echo terminated", "terminated")
	p.waitForOutput(p.command("seatkeeper leases"), " bob ")

	p.sh(asClient("{ seatkeeper run cad --user carl --wait 1h -- true || echo gave up; } >carl.log 2>&1 &"))
	handle := strings.TrimSpace(p.sh("until seatkeeper queue | grep -q carl; do sleep 1; done; seatkeeper queue -o json | jq -r '.. | .handle? // empty'"))
	p.sh(p.command("seatkeeper queue cancel", "HANDLE", handle))
	p.waitForOutput("cat carl.log", "gave up")
	p.waitForOutput(p.command("seatkeeper usage"), " ann ")
	p.waitForOutput(p.command("seatkeeper denials"), " bob ")
}

func TestProcedureClientsLoseTheirSeats(t *testing.T) {
	p := startProcedure(t, "Clients intermittently lose their seats")
	p.sh(applyLicenseCommands("L-2", "brief", "expiry: never\nprofile: lifespan 2s grace 2s"))
	checkout := p.command("seatkeeper checkout") + " brief --user eve --host laptop"
	p.sh(asClient(checkout + ";" + checkout))
	p.waitForCount(p.command("seatkeeper usage"), "missed_heartbeat", 2)
	p.waitForOutput(withToken("operator", p.command("seatkeeper doctor")+clientFlags, 4), "clients", "eve@laptop (2)")
	p.waitForOutput(p.command("seatkeeper monitor"), "leading")

	block, unblock := blockPort(7801, 1, 2)
	p.sh(block)
	p.waitForOutput(p.command("seatkeeper doctor"), "FAIL  reach/raft: node-2 cannot reach node-1", "the reverse direction works")
	p.sh(unblock)

	p.sh("echo 'profile: [{user: eve, profile: wan}]' >policy.yaml; seatkeeper policy apply policy.yaml")
	p.sh(asClient(checkout + " --state eve.seat"))
	p.sh(asClient(p.command("seatkeeper run") + " brief --user bob --on-lost term -- sleep 6"))
	p.sh(asClient(p.command("seatkeeper renew") + " --state eve.seat"))
	p.waitForCount(p.command("seatkeeper usage"), "missed_heartbeat", 2)
}

func TestProcedureTroubleshootAnAgentThatHoldsNoSeat(t *testing.T) {
	p := startProcedure(t, "A program that uses the agent has no seat")
	const (
		call     = "curl -s --unix-socket /run/seatkeeper-agent/agent.sock http://agent"
		checkout = call + `/v1/checkout -d '{"feature":"cad","ttl_ms":3600000}'`
	)
	status := onMachines(p.command("seatkeeper agent status"), 4)
	restart := onMachines(p.command("systemctl restart"), 4)
	probe := onMachines(p.command("systemd-run"), 4)
	configure := func(addr, token string) {
		t.Helper()
		p.sh(fmt.Sprintf(`printf 'SEATKEEPER_ADDR=%%s\nSEATKEEPER_CACERT=/etc/seatkeeper/ca.pem\nSEATKEEPER_TOKEN=%%s\nSEATKEEPER_AGENT_SESSIONS=2\n' %s %s >agent.env
			scp agent.env node-4:/etc/seatkeeper/agent.env; install -m 644 ca.pem /mnt/node-4/etc`, addr, token))
	}
	p.fails(status, "no agent is listening")
	p.succeeds(onMachines(p.command("systemctl status"), 4), "inactive")

	p.sh("seatkeeper token create --role client -o json >agent.json")
	configure("$SEATKEEPER_ADDR", "$(jq -r .token agent.json)")
	p.sh(onMachines("systemctl enable --now seatkeeper-agent", 4))
	p.succeeds(onMachines(checkout, 4), `"valid":true`)

	configure("https://10.9.0.5:7800", "$(jq -r .token agent.json)")
	p.sh(restart)
	p.waitForOutput(status, " 1 resuming")
	p.fails(probe, "10.9.0.5:7800")
	configure("$SEATKEEPER_ADDR", "$(jq -r .token agent.json)")
	p.sh(probe + "\n" + restart)
	p.waitForOutput(status, " 0 resuming", " active ")

	p.sh("seatkeeper token revoke $(jq -r .id agent.json)")
	p.waitForOutput(onMachines(checkout, 4), "unauthenticated")
	configure("$SEATKEEPER_ADDR", "$("+p.command("seatkeeper token create")+")")
	p.sh(restart)
	p.waitForOutput(status, "1 lease, 0 lost, 0 resuming", " active ")
	p.waitForOutput("seatkeeper leases | grep node-4", " active ")

	p.succeeds(onMachines(checkout, 4), `"valid":true`)
	p.succeeds(onMachines(checkout+" -i", 4), " 429 ")
	p.succeeds(onMachines(call+"/metrics", 4), `seatkeeper_agent_refused_total{limit="sessions"} 1`)
}

func TestProcedureLicenseMustBeReplaced(t *testing.T) {
	p := startProcedure(t, "A license must be replaced")
	p.sh(signLicenseScript("L-1", "cad", "expiry: never\nprofile: "+formatProfile(siteProfile)))
	p.sh(`sed -i "s/count: 5/count: 9/; s/^issued: .*/issued: $(date -u +%F)/" L-1.txt; seatkeeper license sign L-1.txt --key vendor.signer.key --out new.lic`)
	p.fails(asClient("seatkeeper checkout cad -n 7 --user bob"))
	p.succeeds(p.command("seatkeeper license inspect", "FILE", "new.lic"), "L-1", "cad")
	apply := p.command("seatkeeper license apply", "FILE", "new.lic")
	p.fails(apply, "--replace")
	p.sh(apply + " --replace")
	p.sh(asClient("seatkeeper checkout cad -n 7 --user bob"))
	p.checkServing(3)
}

func TestProcedureClusterIsOverloaded(t *testing.T) {
	p := startProcedure(t, "The cluster is overloaded")
	burst := strings.Replace(curlCheckout, "/checkout", "/checkout#[1-100]", 1) + " --parallel --parallel-max 25"
	p.sh(onMachines(addConfig("limits: {in_flight_per_tenant: 1}")+reloadNode, 1, 2, 3))
	p.waitForOutput(burst, "overloaded")
	p.waitForCount(p.command("seatkeeper status"), "alarm", 0)
	p.succeeds(p.command("seatkeeper tenant list"), "default")
	p.waitForOutput(withToken("viewer", `curl -s --cacert /mnt/admin/ca.pem -H "Authorization: Bearer $(cat $SEATKEEPER_TOKEN_FILE)" https://10.9.0.1:7800/metrics | grep overloaded_total | grep -v " 0$"`, 1), `limit="tenant"`)

	p.sh(onMachines(editConfig("s/^limits: {/&in_flight_of: {default: 200}, /")+reloadNode, 1, 2, 3))
	p.waitForCount(onMachines(printJournal, 1), "config reloaded", 2)
	if out := p.sh(burst); strings.Contains(out, "overloaded") || !strings.Contains(out, "fencing_token") {
		t.Errorf("the raised limit does not admit the requests:\n%s", out)
	}
	p.checkServing(3)
}

func TestProcedureServerIsReachableOnlyOnLocalhost(t *testing.T) {
	p := startProcedure(t, "The server is reachable only on localhost")
	const second = " --addr https://10.9.0.2:7800"
	p.sh(onMachines("cp "+nodeConfig+" /root/config;"+editConfig("s/[0-9.]*:7800/127.0.0.1:7800/")+restartNode, 2))
	p.fails(asClient(p.command("seatkeeper status")+second), "refused")
	p.fails(asClient(p.command("seatkeeper doctor -q")+second), "connection refused")
	p.fails(onMachines(p.command("seatkeeper doctor -q --config"), 2), "FAIL  bind: bound to loopback only: node-2")
	p.sh(onMachines("cp /root/config "+nodeConfig+restartNode, 2))
	p.waitForOutput("seatkeeper members", "10.9.0.2:7800")

	p.sh(onMachines("ip rule add to 10.9.0.254 sport 7800 blackhole", 2))
	p.fails(asClient(p.command("seatkeeper doctor -q")+second), "no response from 10.9.0.2:7800 within 2s")
	p.sh(onMachines("ip rule del to 10.9.0.254", 2))
	p.sh(asClient("seatkeeper run cad" + second + " --timeout 1m -- true"))
	p.checkServing(3)
}

func TestProcedureRunDoctorCommandAndCollectLogs(t *testing.T) {
	p := startProcedure(t, "Run the doctor and collect logs")
	p.waitForOutput(withToken("operator", p.command("seatkeeper doctor")+clientFlags, 4), nothingFound, "3 nodes answered")
	p.waitForOutput(withToken("operator", p.command("seatkeeper doctor --config"), 2), nothingFound)
	p.waitForOutput(withToken("operator", "timeout 3 "+p.command("seatkeeper monitor")+clientFlags, 4), "node-2")

	block, _ := blockPort(7800, 3, 4)
	p.sh(block)
	p.succeeds(withToken("operator", p.command("seatkeeper doctor")+clientFlags, 4), "WARN", "10.9.0.3:7800")
	p.succeeds(withToken("operator", "cd /root;"+p.command("seatkeeper debug bundle")+clientFlags, 4), "from 3 nodes")
	p.sh(`tar -xzOf /mnt/node-4/root/*.tar.gz >bundle; grep -q node-3 bundle
		for secret in $(cat operator.token client.token) $(sed -n 's/^  key: "\(.*\)"/\1/p' /mnt/node-1/etc/seatkeeper.yaml) $(sed -n 2p ca-key.pem); do
			if grep -qF -e "$secret" bundle; then echo "the bundle contains $secret"; exit 1; fi
		done`)

	p.sh(onMachines(powerCut, 3))
	p.waitForOutput("seatkeeper doctor -q || echo exit $?", "exit 1")
	p.sh(onMachines(powerCut, 1, 2))
	p.succeeds("seatkeeper doctor -q || echo exit $?", "exit 69")
}
