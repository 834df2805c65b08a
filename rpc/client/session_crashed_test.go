package client

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestOnlyTheSameJobResumesACrashedSession(t *testing.T) {
	first := SessionConfig{Principal: lease.Principal{User: "ann", Project: "aero"}}
	for name, c := range map[string]struct {
		next         SessionConfig
		tenant       string
		releasedFile bool
		resumes      bool
	}{
		"the same job":             {next: first, resumes: true},
		"another instance":         {next: SessionConfig{Principal: first.Principal, InstanceID: "pod-2"}, resumes: true},
		"another host name":        {next: SessionConfig{Principal: lease.Principal{User: "ann", Project: "aero", Host: "pod-2"}}, resumes: true},
		"another user":             {next: SessionConfig{Principal: lease.Principal{User: "bob", Project: "aero"}}},
		"no project":               {next: SessionConfig{Principal: lease.Principal{User: "ann"}}},
		"a booking":                {next: SessionConfig{Principal: first.Principal, Booking: "job-2"}},
		"another tenant":           {next: first, tenant: "lab"},
		"a file that names nobody": {next: SessionConfig{Principal: lease.Principal{User: "bob"}}, releasedFile: true, resumes: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t, "a:1")
			crashed := first
			crashed.StateFile = filepath.Join(t.TempDir(), "state.json")
			client, old := f.open(t, f.config("a:1"), crashed)
			mustCheckout(t, old, "cad")
			closeNow(client)
			if c.releasedFile {
				removeOwner(t, crashed.StateFile)
			}

			cfg := f.config("a:1")
			cfg.Tenant = c.tenant
			c.next.StateFile = crashed.StateFile
			_, next := f.open(t, cfg, c.next)
			mustCheckout(t, next, "cad")
			if resumes := next.ID() == old.ID(); resumes != c.resumes || f.seatsInUse() != 1 {
				t.Errorf("resumed: %t, want %t; %d seats are in use, want 1", resumes, c.resumes, f.seatsInUse())
			}
		})
	}
}

func TestJobGetsTheOnlySeatAlthoughItCouldNotReleaseItAtItsStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.total = 1
		config := SessionConfig{StateFile: filepath.Join(t.TempDir(), "state.json")}
		client, crashed := f.open(t, f.config("a:1"), config)
		mustCheckout(t, crashed, "cad")
		closeNow(client)

		f.set(func() { f.nodes["a:1"].down = true })
		config.Principal.Project = "fluid"
		_, next := f.open(t, f.config("a:1"), config)
		f.set(func() { f.nodes["a:1"].down = false })
		mustCheckout(t, next, "cad")
	})
}

func removeOwner(t *testing.T, path string) {
	t.Helper()
	var fields map[string]json.RawMessage
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &fields)
	}
	if err != nil {
		t.Fatal(err)
	}
	delete(fields, "owner")
	data, _ = json.Marshal(fields)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}
