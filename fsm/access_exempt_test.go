package fsm_test

import (
	"bytes"
	"io"
	"testing"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

func TestOnlySessionsThatPredateAuthenticationAreExemptFromIt(t *testing.T) {
	early := lease.SessionRef{ID: lease.SessionID{1}, Digest: lease.SecretDigest{1}}
	late := lease.SessionRef{ID: lease.SessionID{2}, Digest: lease.SecretDigest{2}}
	checkout := func(s lease.SessionRef) lease.Checkout {
		return lease.Checkout{Session: s, Tenant: lease.DefaultTenant, Principal: lease.Principal{User: "ann", Host: "ws1"}, Items: []lease.Item{{Feature: "cad", Count: 1}}}
	}
	_, admin := newToken(1, access.Admin)
	_, client := newToken(2, access.Client)
	enable := fsm.CreateToken{Token: admin, First: true}
	withSession := func(version uint32) *tokenLog {
		l := newTokenLog(t, "c1")
		cad := lease.Entitlement{Feature: "cad", Version: "1.0", Count: 2, Serial: "s1", Profile: lease.DefaultProfile}
		license := lease.License{ID: "lic-1", Vendor: "acme", Tenant: lease.DefaultTenant, Text: []byte("signed"), Entitlements: []lease.Entitlement{cad}}
		l.add(fsm.RaiseVersion{Version: version}, lease.InstallLicense{License: license}, checkout(early))
		return l
	}
	expect := func(when string, l *tokenLog, want bool) {
		t.Helper()
		l.Read(func(ld *lease.Ledger) {
			_, earlyExempt := ld.CheckSecret(early.ID, early.Digest)
			_, lateExempt := ld.CheckSecret(late.ID, late.Digest)
			if earlyExempt != want || lateExempt || ld.HasExemptSessions() != want {
				t.Errorf("%s: early session exempt: %v, late session exempt: %v, any exempt: %v", when, earlyExempt, lateExempt, ld.HasExemptSessions())
			}
		})
	}

	old := withSession(5)
	old.add(enable)
	expect("at log version 5", old, false)

	l := withSession(6)
	openFile, openBackup := backupOf(t, l.FSM)
	l.add(enable, checkout(late), enable, fsm.CreateToken{Token: client})
	expect("after more tokens were created", l, true)

	var snapshot bytes.Buffer
	if _, err := l.WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	replica := newTokenLog(t, "c1")
	if err := replica.Restore(io.NopCloser(&snapshot)); err != nil {
		t.Fatal(err)
	}
	expect("after a snapshot", replica, true)

	fresh := newTokenLog(t, "c2")
	fresh.restoreBackup(backupOf(t, l.FSM))
	expect("after a restore that enables authentication", fresh, true)

	l.restoreBackup(openFile, openBackup)
	expect("after the restore of a backup from before authentication", l, true)

	l.add(lease.CheckIn{Session: early, Close: true})
	expect("after the session closed, so that its check-in can be repeated", l, true)
}
