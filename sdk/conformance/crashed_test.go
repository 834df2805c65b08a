package conformance_test

import (
	"encoding/json"
	"syscall"
)

// nextJobIsChargedAsItself uses the only seat, which lingers. The two jobs have the same state file.
func nextJobIsChargedAsItself(m *machine) {
	t := m.t
	c := startSecuredCluster(t)
	acme := c.license(m, entry("draw", "d1", 1, "2099-06-30", "share: none", "linger: 1h"))
	settings := []string{"SEATKEEPER_ADDR=" + c.admin("connection-string", "--new-token"), "XDG_CACHE_HOME=" + t.TempDir()}

	crashed := m.startWith(sessionOptions{key: acme.key, vendorDefined: "job-1"}, settings...)
	crashed.do("take draw")
	crashed.killWith(syscall.SIGKILL)
	next := m.startWith(sessionOptions{key: acme.key, vendorDefined: "job-2"}, settings...)
	next.do("take draw")

	type charge struct {
		Session string `json:"session_id"`
		Since   string `json:"since"`
		End     string `json:"end"`
		Reason  string `json:"reason"`
	}
	var ended struct{ Records []charge }
	var running struct{ Leases []charge }
	eventually(t, "the crashed job has a usage record", func() bool {
		must(t, json.Unmarshal([]byte(c.admin("usage", "--json")), &ended))
		return len(ended.Records) > 0
	})
	must(t, json.Unmarshal([]byte(c.admin("leases", "--json")), &running))
	if len(ended.Records) != 1 || len(running.Leases) != 1 {
		t.Fatalf("want one record and one lease, got %+v and %+v", ended, running)
	}
	first, second := ended.Records[0], running.Leases[0]
	if first.Session == second.Session || first.Reason != "client_exit" || first.End != second.Since {
		t.Errorf("the first job's time must end when that of the second begins, but they are %+v and %+v", first, second)
	}
	next.exit()
}
