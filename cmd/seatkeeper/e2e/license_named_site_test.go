//go:build linux

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func floatingEntry(feature string, seats int, expiry string) string {
	return fmt.Sprintf("feature: %s\nversion: 1\ncount: %d\nexpiry: %s\nserial: floating-%[1]s\nprofile: wan\n\n", feature, seats, expiry)
}

func TestManagerRenewsToNamedSeatsAndReplacesALeaverInTheBrowser(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("mesh", 1, longTTLProfile)))
	defer p.leave()
	last := time.Now().UTC().AddDate(0, 0, 5)
	s.applyLicenseFile(t, s.signFeatures(t, "old", floatingEntry("cad", 4, last.Format(time.DateOnly))))
	s.newToken(t, "--role", "client", "--tenant", "default", "--user", "bob")
	start := last.AddDate(0, 0, 1).Format(time.DateOnly)
	renewal, err := os.ReadFile(s.signFeatures(t, "renewal", namedEntry("cad", 2)+"start: "+start+"\n"))
	if err != nil {
		t.Fatal(err)
	}
	p.openDashboard(s, s.follower(t), "")
	p.press("Sign out")
	p.signIn(s.newToken(t, "--role", "manager", "--tenant", "default"), "manager")
	editPolicy := func(text, finding string) {
		t.Helper()
		p.fill("policy-text", text)
		p.waitForText(".editor .checked", finding)
	}
	applyPolicy := func() {
		t.Helper()
		p.press("Apply…")
		p.waitForText("#apply", "afterward")
		p.confirmDialog("apply")
	}

	p.dropFile(string(renewal))
	p.waitForText("#apply", "renews the floating seats of cad that expire on")
	p.waitForText("#apply td", "fewer: 2 named seats, version 1")
	p.screenshot("named-preview")
	p.confirmDialog("apply")
	p.open("overview")
	p.waitForText(".findings", "until the policy names their users: cad from "+start)
	p.screenshot("named-alarm")
	p.script(`[...document.querySelectorAll('.findings li')].find((li) => li.textContent.includes('Nobody can use')).querySelector('a').click()`)
	p.press("Edit…")
	p.waitForText(".editor .checked", `such as {feature: "cad", user: NAME}`)
	const list = "include:\n  - {feature: cad, user: ann}\n  - {feature: cad, user: bob}\n"
	const open = `{feature: "cad", user: "*"}`
	editPolicy(list, "add the include rule "+open)
	p.screenshot("named-policy")
	editPolicy(list+"  - "+open+"\n", "user * may use cad")
	applyPolicy()
	p.open("overview")
	p.waitForCount(".findings li", "Nobody can use", 0)

	p.open("user")
	p.press("Remove colleague bob")
	p.confirmDialog("remove")
	p.waitForText("#remains", `The policy still names bob in the rule "user bob may use cad`)
	p.checkAccessibility("named-leaver")
	p.press("Open the policy")
	p.press("Edit…")
	editPolicy(strings.Replace(list, "bob", "cy", 1)+"  - "+open+"\n", "2 named (ann, cy), 0 free")
	applyPolicy()
	s.expect(t, cli.ExitOK, "policy show", "user: cy")
}

func TestJobsAndCountsKeepNamedSeatsApartFromFloatingOnes(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("mesh", 1, longTTLProfile)))
	s.applyLicenseFile(t, s.signFeatures(t, "people", floatingEntry("cad", 1, "never")+namedEntry("cad", 3)+"\n"+namedEntry("bim", 2)))
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", `include: [{feature: cad, user: ann}, {feature: cad, user: "*"}, {feature: bim, user: ann}]`))
	scheduler := s.envWithToken(s.newToken(t, "--role", "scheduler", "--tenant", "default"))
	prolog := func(want int, job, resources string) {
		t.Helper()
		runExpecting(t, want, scheduler, "scheduler", "prolog", "--features", "bim,cad,mesh,gone", "--wait", "0s", "custom", job, "ann", resources)
	}
	wantFree := func(feature, want string) {
		t.Helper()
		for _, command := range [][]string{{"free", feature}, {"scheduler", "free", "custom", feature}} {
			if code, stdout, stderr := run(t, scheduler, command...); code != 0 || strings.TrimSpace(stdout) != want || stderr != "" {
				t.Errorf("%s: exit code %d, want %s in %q and no warning in %q", command, code, want, stdout, stderr)
			}
		}
	}

	wantFree("bim", "2")
	wantFree("cad", "1")
	prolog(cli.ExitOK, "only-named", "bim")
	runExpecting(t, cli.ExitOK, s.envWithToken(s.newToken(t, "--role", "client", "--user", "ann")), "run", "bim", "--", "true")
	prolog(cli.ExitOK, "mixed", "bim,mesh")
	wantFree("mesh", "0")
	if denials := s.expect(t, cli.ExitOK, "denials"); strings.Contains(denials, "bim") {
		t.Errorf("jobs that have started caused denials:\n%s", denials)
	}
	prolog(cli.ExitNoSeat, "unlicensed", "bim,gone")
	prolog(cli.ExitOK, "floating", "cad")
	wantFree("cad", "0")
	prolog(cli.ExitNoSeat, "late", "cad")
}

func TestEngineerSeesOwnSeatsInAnyLetterCaseAndKillNamesAGuest(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	s.mustCheckoutAs(t, "cad", "JSmith")
	engineer := s.envWithToken(s.newToken(t, "--role", "client", "--tenant", "default", "--user", "jsmith"))
	guest := s.envWithToken(s.newToken(t, "--role", "client", "--tenant", "default", "--user", "jsmith@partner.example"))
	if code, _, stderr := run(t, guest, "checkout", "cad"); code != cli.ExitOK {
		t.Fatalf("the guest's checkout: %s", stderr)
	}

	_, stdout, stderr := run(t, engineer, "leases", "-o", "json")
	if !strings.Contains(stdout, "JSmith") || strings.Contains(stdout, "partner") || strings.Contains(stdout, `"session_id": ""`) {
		t.Errorf("the listing is:\n%s%s", stdout, stderr)
	}

	s.expect(t, cli.ExitOK, "kill --user jsmith", "stay: jsmith@partner.example")
	if leases := s.leases(t, "cad"); len(leases) != 1 || leases[0].User != "jsmith@partner.example" {
		t.Errorf("these leases remain: %v", leases)
	}
}

func TestPolicyCheckWarnsOfTwoNamesOfOneUserWithoutACluster(t *testing.T) {
	t.Parallel()
	file := writeTempFile(t, "policy.yaml", "include:\n  - {feature: cad, user: ann}\n  - {feature: cad, user: ann@lab}\n")
	code, stdout, stderr := run(t, nil, "policy", "check", file, "--offline")
	if code != 0 || !containsAll(stdout, []string{"warning: the user ann@lab", "ann also matches the login ann@lab"}) || !strings.Contains(stderr, "1 warning") {
		t.Errorf("exit code %d:\n%s%s", code, stdout, stderr)
	}
}

func TestRevokingAUserNamesTheGroupsAndRulesThatRemain(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 4, longTTLProfile)))
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", `{groups: [{name: pcb, members: [dan, "e*"]}], reserve: [{feature: cad, user: dan, seats: 2}]}`))
	s.newToken(t, "--role", "client", "--user", "dan")
	s.newToken(t, "--role", "client", "--user", "eve")
	const remains = `still names dan in the group pcb, the rule "2 seats of cad are reserved for user dan"`
	s.expect(t, cli.ExitOK, "token revoke --user dan", remains)
	s.expect(t, cli.ExitError1, "token revoke --user dan", remains, "has no access token")
	if _, stdout, stderr := s.cli(t, "token", "revoke", "--user", "eve", "-o", "json"); stderr != "revoked 1 access token of eve\n" || strings.Contains(stdout, "note") {
		t.Errorf("the output for a user whom the policy does not name is:\n%s%s", stdout, stderr)
	}
}
