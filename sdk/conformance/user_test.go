package conformance_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// programFollowsItsUser keeps one program open while its user takes a break, gets a new connection string, borrows a seat and
// goes offline. The string is scoped to a user whose name is not the login name.
func programFollowsItsUser(m *machine) {
	t := m.t
	c := &securedCluster{t: t, servers: map[string]*exec.Cmd{}}
	c.addNode("node-1", "init")
	acme := c.license(m,
		entry("draw", "1", 1, "2099-06-30", "share: none", "idle-floor: 1s", "profile: lifespan 3s grace 30m"),
		entry("trip", "2", 2, "2099-06-30", "share: none", "idle-floor: 1s", "profile: lifespan 3s grace 1s", "borrow: 24h"))
	file := filepath.Join(m.folder, "connection.txt")
	t.Cleanup(func() { _ = os.Remove(file) })
	folder := "SEATKEEPER_BORROW_FOLDER=" + t.TempDir()
	// connect saves a new string for the program, and returns the settings with which its user runs commands.
	connect := func() []string {
		text := c.admin("connection-string", "--new-token", "--user", "ann")
		must(t, os.WriteFile(file, []byte(text), 0o600))
		return []string{"SEATKEEPER_ADDR=" + text, folder}
	}
	connect()

	// The program acts for the user of its access token.
	d := m.startWith(sessionOptions{key: acme.key}, "SEATKEEPER_ADDR=", folder, "XDG_CACHE_HOME="+t.TempDir())
	d.do("keep draw", "keep trip")
	var listed apiResponse
	must(t, json.Unmarshal([]byte(c.admin("leases", "--feature", "draw", "--json")), &listed))
	draw := listed.showOutput(t, "ann", false)

	// The idle timeout reclaims only the seat of the session that has reported activity.
	c.applyPolicy("idle_timeout: [{feature: draw, time: 1s}, {feature: trip, time: 1s}]")
	d.expect("active trip", "true")
	d.awaitResponse("show trip", "timeout: ")
	d.expectFinalLoss("trip")
	d.awaitHeartbeat("draw")
	d.expect("show draw", draw)
	d.do("checkin draw")
	c.applyPolicy("{}")
	d.expect("active trip", "true")
	d.awaitNotification("trip", "valid")

	// A refused access token makes the loss final until the file has a new one.
	c.admin("token", "revoke", "--user", "ann")
	d.awaitResponse("await trip", "false")
	d.expectFinalLoss("trip")
	settings := connect()
	d.awaitNotification("trip", "valid")
	d.awaitResponse("valid trip", "true")

	// The program continues offline on a seat that was borrowed meanwhile.
	output(t, settings, "borrow", "trip", "--for", "1h")
	must(t, c.servers["node-1"].Process.Kill())
	d.awaitResponse("show trip", " true ")
	d.awaitNotification("trip", "valid")
	if m.emulator != "wine" { // a Linux program does not see the file locks of Wine
		cmd := exec.Command(binary, "return", "trip")
		cmd.Env = environment(settings...)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "close that program") {
			t.Errorf("return must refuse a seat that the program uses, got %v: %s", err, out)
		}
	}
	d.expect("valid trip", "true")
	d.exit()
}

func (c *securedCluster) applyPolicy(text string) {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), "policy.yaml")
	must(c.t, os.WriteFile(file, []byte(text), 0o600))
	c.admin("policy", "apply", file)
}

// awaitResponse repeats a command until its response contains the given text.
func (d *driver) awaitResponse(line, text string) {
	d.t.Helper()
	eventually(d.t, "the response to "+line+" contains "+text, func() bool {
		d.send(line)
		return strings.Contains(d.read(), text)
	})
}
