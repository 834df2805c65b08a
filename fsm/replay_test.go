package fsm_test

import (
	"bytes"
	"compress/gzip"
	"encoding/hex"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// A recording is a gzipped text file that a released build wrote. Its lines are inputs, each followed
// by the results that the release produced:
//
//	entry INDEX TERM HEX    a log entry
//	recover INDEX TERM      a recovery from the loss of quorum
//	= TEXT                  a response, an event or the state hash
//	snapshot HEX            the state at this point
var recordings = flag.String("recordings", "testdata/recordings", "directory of recorded logs")

// Nodes of different releases apply the same log during a rolling upgrade. A rule may therefore change
// only with a new log version, and every recorded result must stay as it is.
func TestLogsRecordedByEarlierReleasesReplayWithTheSameResults(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(*recordings, "*.gz"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no recordings in %s: %v", *recordings, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			replay(t, readRecording(t, file))
		})
	}
}

// replacedKinds has the kinds of commands that builds from a log version on only read, because they write a later kind instead.
var replacedKinds = map[uint32]string{
	9: `checkout checkout_v5 borrow make_booking hold_booking create_token create_token_v5 set_prices apply_policy apply_policy_by
		install_licence install_licence_v2 install_licence_v3 install_licence_v5 install_licence_by remove_licence`,
	10: "checkout_v6 borrow_v5 create_token_v7",
}

func TestRecordedLogsContainEveryKindOfCommand(t *testing.T) {
	kinds := (&logv1.Command{}).ProtoReflect().Descriptor().Oneofs().Get(0)
	for version := uint32(fsm.FirstVersion); version <= lastRecordedVersion; version++ {
		files, _ := filepath.Glob(filepath.Join(*recordings, fmt.Sprintf("v%d-*.gz", version)))
		seen := map[string]bool{}
		for since, replaced := range replacedKinds {
			for kind := range strings.FieldsSeq(replaced) {
				seen[kind] = version >= since
			}
		}
		for _, file := range files {
			for _, line := range readRecording(t, file) {
				if !strings.HasPrefix(line, "entry ") {
					continue
				}
				entry, err := fsm.Decode(parseEntry(t, line).Data)
				if err != nil {
					t.Fatal(err)
				}
				for _, c := range entry.Commands {
					seen[string(c.ProtoReflect().WhichOneof(kinds).Name())] = true
				}
			}
		}
		for number, since := range fsm.Since() {
			if kind := kinds.Fields().ByNumber(number); since <= version && !seen[string(kind.Name())] {
				t.Errorf("the recordings of version %d contain no %s command", version, kind.Name())
			}
		}
	}
}

// The recordings of each log version must exercise the licensing features of that version. A feature counts only if a
// command that uses it succeeded at that version.
func TestRecordedLogsCoverTheFeaturesOfEachLogVersion(t *testing.T) {
	firstVersion := map[string]uint32{
		"variant": 1, "superseding entry": 1, "signed license": 1, "hidden rules": 1, "booking": 1,
		"bound license": 3,
		"mirror note":   4, "booking that may wait": 4,
		"final file": 5, "revocation": 5, "end at expiry": 5, "accepted keys": 5, "accepted variant": 5,
		"mirror report": 5, "job booking": 5, "shrinking booking": 5,
		"verified user": 6, "policy text": 6, "price of a variant": 6, "product": 6, "log import": 6, "disputed date": 6, "confirmed date": 6,
		"manager token": 7,
		"named users":   8,

		"replaced session": 9, "verified borrower": 9, "metrics token": 9, "creator of a token": 9,
		"requeued lease": 10, "requeued booking": 10, "ended price": 10, "ended product": 10, "named product": 10,
	}
	for version := uint32(fsm.FirstVersion); version <= lastRecordedVersion; version++ {
		seen := recordedSubjects(t, version)
		for subject, first := range firstVersion {
			if subject == "hidden rules" && version >= lease.ExternalPoolsVersion {
				continue // only older log versions store the seats of third-party license servers as hidden policy rules
			}
			if first <= version && !seen[subject] {
				t.Errorf("the recordings of version %d contain no %s", version, subject)
			}
		}
	}
}

func recordedSubjects(t *testing.T, version uint32) map[string]bool {
	seen := map[string]bool{}
	files, _ := filepath.Glob(filepath.Join(*recordings, fmt.Sprintf("v%d-*.gz", version)))
	for _, file := range files {
		replica := &transcriber{t: t}
		replica.FSM = fsm.New(fsm.Options{
			Step: func(_ *raft.Log, c *logv1.Command, reply lease.Reply, _ *lease.Ledger, _ []lease.Event) {
				succeeded := reply.Refusal == nil || reply.Place != nil
				if succeeded && c.GetRestorePart() == nil && replica.LogVersion() <= version {
					addSubjects(seen, fsm.FromCommand(c))
				}
			},
		})
		for _, line := range readRecording(t, file) {
			if strings.HasPrefix(line, "entry ") || strings.HasPrefix(line, "recover ") {
				replica.apply(line)
			}
		}
	}
	return seen
}

func addSubjects(seen map[string]bool, command lease.Command) {
	add := func(subject string, present bool) {
		seen[subject] = seen[subject] || present
	}
	switch c := command.(type) {
	case lease.InstallLicense:
		add("signed license", c.License.Provenance().Keys != "")
		add("bound license", c.License.Provenance().Bound)
		add("final file", c.License.Final)
		add("revocation", c.License.Revoked)
		for _, e := range c.License.Entitlements {
			add("variant", e.Variant != "")
			add("superseding entry", len(e.Supersedes) > 0)
			add("end at expiry", e.EndAtExpiry)
			add("named users", e.NamedUsers)
		}
	case lease.Checkout:
		add("verified user", c.UserVerified)
		add("replaced session", len(c.Replaces) > 0)
		for _, item := range c.Items {
			add("accepted keys", strings.Contains(item.Accept.Keys, "+"))
			add("accepted variant", item.Accept.Variant != "")
		}
	case lease.Borrow:
		add("verified borrower", c.UserVerified)
	case lease.Kill:
		add("requeued lease", c.Requeue && len(c.Refs) > 0)
		add("requeued booking", c.Requeue && c.Booking != "")
	case lease.ApplyPolicy:
		_, _, hidden := lease.SplitHiddenRules(c.Policy)
		add("hidden rules", hidden)
		add("policy text", c.Policy.Text != "")
	case lease.SetNote:
		add("mirror note", strings.HasPrefix(c.Key, "mirror/"))
	case lease.UpdateMirror:
		add("mirror report", true)
	case lease.MakeBooking:
		add("booking", true)
	case lease.HoldBooking:
		add("booking that may wait", c.Wait > 0)
		add("job booking", c.Job != lease.Job{})
		add("shrinking booking", c.Shrink)
	case lease.SetPrices:
		for _, change := range c.Changes {
			add("price of a variant", change.Variant != "")
			add("ended price", change.End)
		}
	case fsm.CreateToken:
		add("manager token", c.Token.Role == access.Manager)
		add("metrics token", c.Token.Role == access.Metrics)
		add("creator of a token", c.Token.Creator != "")
	case lease.SetProducts:
		add("product", true)
		for _, change := range c.Changes {
			add("ended product", change.End)
			add("named product", change.Named != nil && *change.Named)
		}
	case lease.RecordLogImports:
		add("log import", true)
	case lease.DisputeDate:
		add("disputed date", true)
	case lease.ConfirmDate:
		add("confirmed date", true)
	}
}

// The replay test loads every recorded snapshot, so this test ensures that every kind of snapshot record is loaded at least once.
func TestRecordedLogsContainEveryKindOfSnapshotRecord(t *testing.T) {
	files, _ := filepath.Glob(filepath.Join(*recordings, "*.gz"))
	// The record kinds "end" and "stirred" need not be in a recorded log. A "stirred" record marks a pool whose queue is only
	// partly served, and TestASnapshotKeepsAPartlyServedQueue covers that kind.
	seen := map[string]bool{"record end": true, "record stirred": true}
	for _, file := range files {
		for _, line := range readRecording(t, file) {
			if text, ok := strings.CutPrefix(line, "snapshot "); ok {
				data, _ := hex.DecodeString(text)
				addRecordKinds(t, seen, data)
			}
		}
	}
	for _, kind := range kindsOf("record", &logv1.SnapshotRecord{}) {
		if !seen[kind] {
			t.Errorf("no recorded snapshot contains a %s", kind)
		}
	}
}

// replay applies a recorded log to two replicas. One applies the whole log, and the other restarts from each recorded snapshot.
func replay(t *testing.T, lines []string) {
	whole, restarted := newTranscriber(t), newTranscriber(t)
	for at := 0; at < len(lines); {
		input, number := lines[at], at+1
		for at++; at < len(lines) && strings.HasPrefix(lines[at], "= "); {
			at++
		}
		if text, ok := strings.CutPrefix(input, "snapshot "); ok {
			recorded, err := hex.DecodeString(text)
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range []*transcriber{whole, restarted} {
				if !bytes.Equal(withoutMessages(t, snapshotBytes(t, r.FSM)), withoutMessages(t, recorded)) {
					t.Fatalf("line %d: the state differs from the recorded snapshot", number)
				}
			}
			if err := restarted.Restore(readerOf(recorded)); err != nil {
				t.Fatalf("line %d: %v", number, err)
			}
			continue
		}
		want := strings.Join(lines[number:at], "\n")
		for _, r := range []*transcriber{whole, restarted} {
			if got := strings.Join(r.apply(input), "\n"); got != want {
				t.Fatalf("line %d: the results differ.\ncommands: %+v\nrecorded:\n%s\ngot:\n%s", number, r.commands, want, got)
			}
		}
	}
}

func readRecording(t *testing.T, file string) []string {
	t.Helper()
	packed, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

func parseEntry(t *testing.T, line string) *raft.Log {
	t.Helper()
	l := &raft.Log{}
	at := strings.LastIndexByte(line, ' ')
	_, err := fmt.Sscanf(line[:at], "entry %d %d", &l.Index, &l.Term)
	if err == nil {
		l.Data, err = hex.DecodeString(line[at+1:])
	}
	if err != nil {
		t.Fatalf("%.40s: %v", line, err)
	}
	return l
}

// withoutMessages removes the messages of stored refusals from a snapshot, because a later release may reword the messages.
func withoutMessages(t *testing.T, snapshot []byte) []byte {
	t.Helper()
	records, err := fsm.OpenSnapshot(snapshot)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range records {
		last := r.GetSession().GetLast()
		if last.GetRefusal() != nil {
			last.Refusal.Message = ""
		}
		for _, item := range last.GetRefused() {
			item.Refusal.Message = ""
		}
	}
	return fsm.CloseSnapshot(records)
}

// A transcriber is a replica that prints its results as text for comparison with recorded logs. It prints only an explicit list
// of fields, so that a new field in a response does not invalidate the recorded logs.
type transcriber struct {
	*fsm.FSM
	t        *testing.T
	commands []lease.Command
	lines    []string
}

func newTranscriber(t *testing.T) *transcriber {
	r := &transcriber{t: t}
	r.FSM = fsm.New(fsm.Options{
		Fatal: func(err error) { t.Fatal(err) },
		Step: func(_ *raft.Log, c *logv1.Command, reply lease.Reply, _ *lease.Ledger, events []lease.Event) {
			if c.GetRestorePart() == nil {
				r.commands = append(r.commands, fsm.FromCommand(c))
			}
			r.writeReply(reply)
			for _, e := range events {
				r.write("event", e.Kind, e.At, e.Start, e.Date, e.StartDate, e.Lease, e.Tenant, e.Vendor, e.Feature, e.Version, e.Count,
					e.Session, e.Principal, e.Release, e.Reason, e.Final, e.Charge, e.Ticket)
			}
		},
	})
	return r
}

// apply runs one input line and returns its result lines.
func (r *transcriber) apply(input string) []string {
	r.commands, r.lines = nil, nil
	if strings.HasPrefix(input, "recover ") {
		var index, term uint64
		if _, err := fmt.Sscanf(input, "recover %d %d", &index, &term); err != nil {
			r.t.Fatal(err)
		}
		r.Recover(recordedRecovery(index, term))
	} else {
		r.Apply(parseEntry(r.t, input))
	}
	hash := r.Status().StateHash
	r.write("hash", hex.EncodeToString(hash[:4]))
	return r.lines
}

func (r *transcriber) write(fields ...any) {
	for i, field := range fields {
		if p, ok := field.(lease.Principal); ok { // the recordings have only the exported fields
			fields[i] = fmt.Sprintf("{%s %s %s %s %s %s}", p.User, p.Host, p.IP, p.Display, p.VendorDefined, p.Project)
		}
	}
	r.lines = append(r.lines, "= "+strings.TrimSpace(fmt.Sprintln(fields...)))
}

func (r *transcriber) writeReply(reply lease.Reply) {
	r.write("reply", reply.Session.ID, reply.Session.Incarnation, reply.Session.Heartbeat, reply.Replayed, reply.PolicyVersion, reply.PolicySame)
	if x := reply.Refusal; x != nil {
		r.write("refusal", x.Reason, x.Final, x.RetryAfter)
	}
	for _, l := range reply.Leases {
		r.write("lease", l.Ref, l.Handle, l.Tenant, l.Vendor, l.Feature, l.Version, l.RequestedVersion, l.Count, l.Seats, l.State, l.Remaining, l.Grace,
			l.Deadline, l.Since, l.Until, l.Principal, l.Rev, l.Charge, l.Sharers, l.Overdraft, l.Drawn, l.Origin.Licence, l.Origin.End)
	}
	for _, x := range reply.Lost {
		r.write("lost", x.Ref, x.Feature, x.Reason)
	}
	for _, x := range reply.Released {
		r.write("released", x.Ref, x.Feature, x.Count, x.Reason)
	}
	for _, x := range reply.Renewed {
		r.write("renewed", x.Reason, x.News, x.Leases, x.Remaining, x.Grace, x.Heartbeat, x.HeldSum)
	}
	for _, x := range reply.Refused {
		r.write("refused", x.Item.Feature, x.Refusal.Reason, x.Refusal.Final)
	}
	if x := reply.Lent; x != nil {
		r.write("borrow token", x.Kid, x.Vendor, x.License, x.Issued)
	}
	if x := reply.Place; x != nil {
		r.write("queued", x.Ticket, x.Handle, x.Position, x.Priority, x.Remaining, x.Aside, x.Booking, x.Books)
	}
	if x := reply.Booking; x != nil {
		r.write("booking", x.Tenant, x.ID, x.Only, x.Since, x.Remaining)
		for _, l := range x.Lines {
			r.write("booked", l.Feature, l.Version, l.Count, l.Used)
		}
	}
}
