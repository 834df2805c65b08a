package fsm_test

import (
	"bytes"
	"encoding/hex"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// tokenLog is a state machine for the tests of access tokens, in which a leader has already been elected. Tests apply commands to
// it with the add method.
type tokenLog struct {
	t *testing.T
	*fsm.FSM
	index uint64
}

func newTokenLog(t *testing.T, cluster string) *tokenLog {
	t.Helper()
	l := &tokenLog{t: t, FSM: fsm.New(fsm.Options{}), index: 1}
	data, err := fsm.EncodeLead(fsm.Lead{Node: "n1", ClusterID: cluster}, 1000)
	if err != nil {
		t.Fatal(err)
	}
	l.Apply(&raft.Log{Index: 1, Term: 1, Data: data})
	return l
}

func (l *tokenLog) add(cmds ...lease.Command) []lease.Reply {
	l.t.Helper()
	st := l.Status()
	data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now.Add(time.Second), st.Calendar+1000, cmds)
	if err != nil {
		l.t.Fatal(err)
	}
	l.index++
	replies := l.Apply(&raft.Log{Index: l.index, Term: 1, Data: data}).(fsm.Outcome).Replies
	for _, r := range replies {
		if r.Refusal != nil {
			l.t.Fatal(r.Refusal.Message)
		}
	}
	return replies
}

func newToken(n byte, role access.Role) (string, access.Token) {
	text := access.Text([access.IDBytes]byte{n}, [access.SecretBytes]byte{n})
	id, digest, _ := access.Parse(text)
	return text, access.Token{ID: id, Digest: digest, Role: role}
}

func (l *tokenLog) accepts(text string) bool {
	table, today := l.Access()
	token, _ := table.Judge(text, today)
	return token != nil
}

func (l *tokenLog) restoreBackup(file []byte, b *fsm.Backup) {
	l.t.Helper()
	l.add(fsm.RestorePart{Sum: b.Sum, Data: file})
	l.add(fsm.Restore{Sum: b.Sum, Size: uint64(len(file)), ClusterID: b.Header.ClusterID, BackupIndex: b.Header.Index})
}

func TestSnapshotKeepsAccessTokensButNotTheirSecrets(t *testing.T) {
	l := newTokenLog(t, "c1")
	var open bytes.Buffer
	if _, err := l.WriteTo(&open); err != nil {
		t.Fatal(err)
	}
	text, admin := newToken(1, access.Admin)
	client, bound := newToken(2, access.Client)
	bound.Tenant, bound.User, bound.Description, bound.Expires = "acme", "ann", "for tests", 1<<40
	_, spare := newToken(3, access.Admin)
	l.add(fsm.CreateToken{Token: admin, First: true}, fsm.CreateToken{Token: bound}, fsm.CreateToken{Token: spare, Reset: true})
	var file bytes.Buffer
	if _, err := l.WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	for _, secret := range []string{text, client, text[len(text)-64:]} {
		raw, _ := hex.DecodeString(secret)
		if bytes.Contains(file.Bytes(), []byte(secret)) || len(raw) > 0 && bytes.Contains(file.Bytes(), raw) {
			t.Error("the secret of a token is in the snapshot")
		}
	}
	again := newTokenLog(t, "c2")
	if err := again.Restore(io.NopCloser(bytes.NewReader(file.Bytes()))); err != nil {
		t.Fatal(err)
	}
	if !again.accepts(text) || !again.accepts(client) {
		t.Error("a token is not accepted after the restore")
	}
	want, _ := l.Access()
	got, _ := again.Access()
	if len(got.List()) != 3 || got.List()[1] != want.List()[1] {
		t.Errorf("got %+v, want %+v", got.List(), want.List())
	}
	// Loading a Raft snapshot that predates the access tokens must remove the tokens.
	if err := again.Restore(io.NopCloser(bytes.NewReader(open.Bytes()))); err != nil {
		t.Fatal(err)
	}
	if again.accepts(text) {
		t.Error("a token is still accepted after the restore of a snapshot that does not contain it")
	}
}

func TestBackupRestoreDoesNotReviveRevokedAccessTokens(t *testing.T) {
	l := newTokenLog(t, "c1")
	adminText, admin := newToken(1, access.Admin)
	leakedText, leaked := newToken(2, access.Operator)
	l.add(fsm.CreateToken{Token: admin, First: true}, fsm.CreateToken{Token: leaked})
	file, b := backupOf(t, l.FSM)
	l.add(fsm.RevokeToken{ID: leaked.ID})
	l.restoreBackup(file, b)
	if l.accepts(leakedText) || !l.accepts(adminText) {
		t.Errorf("revoked token accepted: %v, admin's accepted: %v", l.accepts(leakedText), l.accepts(adminText))
	}
	// A new cluster that replaces a lost one gets all access tokens in the backup.
	fresh := newTokenLog(t, "c2")
	fresh.restoreBackup(file, b)
	if !fresh.accepts(leakedText) || !fresh.accepts(adminText) {
		t.Error("the new cluster does not accept the tokens in the backup")
	}
}

func TestOnlyAnAccessTokenWithTheVendorRoleCanBeScopedToAVendor(t *testing.T) {
	_, admin := newToken(1, access.Admin)
	table, _ := (*access.Table)(nil).Create(admin, true, 0)
	for _, c := range []struct {
		role   access.Role
		vendor string
		valid  bool
	}{
		{access.Vendor, "acme", true}, {access.Vendor, "", true}, {access.Vendor, "a\nb", false}, {access.Vendor, lease.UnknownVendor, false},
		{access.Admin, "acme", false}, {access.Operator, "acme", false}, {access.Viewer, "acme", false}, {access.Client, "acme", false}, {access.Mirror, "acme", false},
	} {
		_, x := newToken(2, c.role)
		x.Vendor = c.vendor
		if _, refusal := table.Create(x, false, 0); (refusal == nil) != c.valid {
			t.Errorf("role %s with vendor %q: %v, want it valid: %v", c.role, c.vendor, refusal, c.valid)
		}
	}
}

// An older Seatkeeper build ignores an access token's vendor field, so it must never accept a token that is scoped to a vendor.
func TestAccessTokenStaysBoundToItsVendorInEveryStoredForm(t *testing.T) {
	l := newTokenLog(t, "c1")
	_, admin := newToken(1, access.Admin)
	text, bound := newToken(2, access.Vendor)
	bound.Vendor = "acme"
	l.add(fsm.RaiseVersion{Version: fsm.ServedVersion}, fsm.CreateToken{Token: admin, First: true}, fsm.CreateToken{Token: bound})
	wantBound := func(where string, table *access.Table) {
		t.Helper()
		if x, problem := table.Judge(text, 0); x == nil || x.Vendor != "acme" {
			t.Errorf("the token from %s is %+v: %s", where, x, problem)
		}
	}

	var snapshot, saved bytes.Buffer
	if _, err := l.WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	restored := fsm.New(fsm.Options{})
	if err := restored.Restore(io.NopCloser(&snapshot)); err != nil {
		t.Fatal(err)
	}
	table, _ := restored.Access()
	wantBound("a snapshot", table)

	file, backup := backupOf(t, l.FSM)
	fresh := newTokenLog(t, "c2")
	fresh.restoreBackup(file, backup)
	table, _ = fresh.Access()
	wantBound("a backup", table)

	if err := l.KnownTokens().Write(&saved); err != nil {
		t.Fatal(err)
	}
	known, err := fsm.ReadKnownTokens(&saved)
	if err != nil {
		t.Fatal(err)
	}
	wantBound("the saved tokens", known.Tokens)
}

func TestCreatorsAreRememberedAndRevokedTokensFromLogVersion9(t *testing.T) {
	for version, remembered := range map[uint32]bool{8: false, 9: true} {
		admin := access.Token{ID: "0000000000000001", Digest: access.Digest{1}, Role: access.Admin, Creator: "Mia", CreatorID: "0000000000000009"}
		viewer := access.Token{ID: "0000000000000002", Digest: access.Digest{2}, Role: access.Viewer}
		n := newTokenLog(t, "c")
		n.add(fsm.RaiseVersion{Version: version})
		for _, cmd := range []lease.Command{fsm.CreateToken{Token: admin, First: true}, fsm.CreateToken{Token: viewer}, fsm.RevokeToken{ID: viewer.ID}} {
			n.add(cmd)
		}

		table, _ := restore(t, snapshotBytes(t, n.FSM)).Access()
		if table.WasRevoked(viewer.Digest) != remembered || table.WasRevoked(admin.Digest) || table.Find(admin.ID).Creator != "Mia" {
			t.Errorf("log version %d: revoked %v, tokens %v", version, table.Revoked(), table.List())
		}
	}
}
