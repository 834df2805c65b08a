package model

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// logWithRestore extends baseLog with entry 14, which restores the state of entry 6. Ann has checked in since then and
// Bob's lease has expired, so neither lease returns. Carl's lease is dropped. Checkouts are refused for the next 7 s.
func logWithRestore() []history.Entry {
	const s = second
	next := func(index uint64, now int64, c history.Command) history.Entry {
		return history.Entry{Index: index, Term: 2, Epoch: 14, StampNS: now, NowNS: now, CalendarMS: 1000, Hash: "r", Commands: []history.Command{c}}
	}
	take := func(seq uint64, r history.CommandResult) history.Command {
		return history.Command{Kind: history.KindCheckout, Session: "eve", Digest: "deve", Incarnation: 1, Seq: seq, Items: []history.Item{{Feature: "cad", Count: 1}}, Result: r}
	}
	list := append(baseLog(),
		next(14, 12*s, history.Command{Kind: history.KindRestore, Restore: &history.AuditRestore{Sum: "x", Index: 6, Hash: "h6"}}),
		next(15, 13*s, history.Command{Kind: history.KindRenew, Session: "carl", Digest: "dcarl", Incarnation: 1}),
		next(16, 18*s, take(1, history.CommandResult{Reason: "overloaded"})),
		next(17, 19*s, take(2, history.CommandResult{Leases: []history.AuditLease{{ID: 30, Token: 1<<32 + 10, Feature: "cad", Version: "1.0", Count: 1, Seats: []int{1}, DeadlineNS: 23 * s}}})))
	list[13].Epoch = 12
	list[13].HasEnded, list[13].Ended = true, []history.AuditEnded{{ID: 13, Token: 9, Feature: "cad", Reason: restored}}
	return list
}

func TestModelDetectsIncorrectRestores(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(e []history.Entry)
		want   string
	}{
		{"the unmodified log", func([]history.Entry) {}, ""},
		{"the restored state differs from the backup", func(e []history.Entry) { e[13].Commands[0].Restore.Hash = "h7" }, "has the hash"},
		{"cluster time is restored with the state", func(e []history.Entry) { e[13].NowNS = 4 * second }, "cluster time went back"},
		{"a lease that expired after the backup returns", func(e []history.Entry) {
			e[14].Commands[0] = history.Command{Kind: history.KindRenew, Session: "bob", Digest: "dbob", Incarnation: 1,
				Result: history.CommandResult{Leases: []history.AuditLease{{ID: 12, Token: 5, Feature: "cad", Version: "1.0", Count: 1, Seats: []int{2}, DeadlineNS: 17 * second}}}}
		}, "lists lease 12, which the session does not hold"},
		{"a later lease survives", func(e []history.Entry) { e[13].Ended = nil }, "lease 13 should have ended"},
		{"a checkout is granted during the fence", func(e []history.Entry) {
			e[15].Commands[0].Result = history.CommandResult{Leases: e[16].Commands[0].Result.Leases}
		}, "the result is done, want overloaded"},
		{"a fencing token from before the restore", func(e []history.Entry) { e[16].Commands[0].Result.Leases[0].Token = 17 }, "token 17"},
		{"an entry from the previous epoch is applied", func(e []history.Entry) { e[14].Epoch = 12 }, "was applied although it is from epoch 12"},
	} {
		t.Run(c.name, func(t *testing.T) {
			entries := logWithRestore()
			c.change(entries)
			h := New()
			var found []string
			for i := range entries {
				for _, p := range h.Apply(&entries[i]) {
					found = append(found, p.String())
				}
			}
			if all := strings.Join(found, "\n"); c.want == "" && all != "" || !strings.Contains(all, c.want) {
				t.Errorf("found %q, want %q", all, c.want)
			}
		})
	}
}

// logWithRecovery extends baseLog with the recovery of the only node that is left after entry 13. Current holders get a
// full TTL plus grace period, and other checkouts are refused until the longest such period has passed.
func logWithRecovery() []history.Entry {
	const s, at = second, 1<<32 + 13
	entry := func(index uint64, now int64, c history.Command) history.Entry {
		return history.Entry{Index: index, Term: 4, Epoch: at + 1, StampNS: now, NowNS: now, CalendarMS: 1000, Hash: "r", Commands: []history.Command{c}}
	}
	take := func(seq uint64, r history.CommandResult) history.Command {
		return history.Command{Kind: history.KindCheckout, Session: "eve", Digest: "deve", Incarnation: 1, Seq: seq, Items: []history.Item{{Feature: "cad", Count: 1}}, Result: r}
	}
	list := baseLog()
	now := list[len(list)-1].NowNS
	return append(list,
		history.Entry{Index: at, Term: 3, NowNS: now, CalendarMS: 1000, Hash: "r", Recovered: true},
		history.Entry{Index: at + 1, Term: 4, NowNS: now, CalendarMS: 1000, Hash: "r", Lead: &history.Lead{Node: "n1"}},
		entry(at+2, now+6*s, take(1, history.CommandResult{Reason: "overloaded"})),
		entry(at+3, now+7*s, take(2, history.CommandResult{Leases: []history.AuditLease{{ID: 30, Token: 2<<32 + 10, Feature: "cad", Version: "1.0", Count: 1, Seats: []int{2}, DeadlineNS: now + 11*s}}})))
}

func TestModelDetectsIncorrectRecoveries(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(e []history.Entry)
		want   string
	}{
		{"the unmodified log", func([]history.Entry) {}, ""},
		{"a checkout is granted during the fence", func(e []history.Entry) {
			e[2].Commands[0].Result = e[3].Commands[0].Result
		}, "the result is done, want overloaded"},
		{"a fencing token from before the recovery", func(e []history.Entry) { e[3].Commands[0].Result.Leases[0].Token = 1<<32 + 1 }, "token"},
		{"time goes back", func(e []history.Entry) { e[0].NowNS -= second }, "cluster time went back"},
		{"an entry from the previous epoch is applied", func(e []history.Entry) { e[2].Epoch, e[2].Term = 12, 4 }, "was applied although it is from epoch 12"},
	} {
		t.Run(c.name, func(t *testing.T) {
			entries := logWithRecovery()
			c.change(entries[len(entries)-4:])
			h := New()
			var found []string
			for i := range entries {
				for _, p := range h.Apply(&entries[i]) {
					found = append(found, p.String())
				}
			}
			if all := strings.Join(found, "\n"); c.want == "" && all != "" || !strings.Contains(all, c.want) {
				t.Errorf("found %q, want %q", all, c.want)
			}
		})
	}
}

// After a restore or recovery, checkouts are refused for a time that depends on the licenses' TTLs. A removed license must not
// lengthen that time, unless one of its seats was still in use.
func TestRemovedLicenseDoesNotDelayCheckoutsAfterARestore(t *testing.T) {
	const short, long = 7 * second, 600 * second
	install := func(id string, term int64) history.Command {
		return history.Command{Kind: history.KindInstall, License: &history.LicenseFile{ID: id, Vendor: "v", Tenant: "default",
			Entitlements: []history.Entitlement{{Feature: id, Version: "1.0", Count: 1, LifespanNS: term - second, GraceNS: second}}}}
	}
	bulk, other := install("bulk", long), install("other", short)
	remove := history.Command{Kind: history.KindRemove, Tenant: "default", LicenseID: "bulk"}
	replace := install("bulk", short)
	replace.Replace = true
	checkout := history.Command{Kind: history.KindCheckout, Session: "ann", Digest: "dann", Incarnation: 1, Seq: 1, Items: []history.Item{{Feature: "bulk", Count: 1}},
		Result: history.CommandResult{Leases: []history.AuditLease{{ID: 11, Token: 4, Feature: "bulk", Version: "1.0", Count: 1, Seats: []int{1}, DeadlineNS: long - second}}}}
	checkin := history.Command{Kind: history.KindCheckin, Session: "ann", Digest: "dann", Incarnation: 1, Seq: 2,
		Result: history.CommandResult{Released: []history.AuditEnded{{ID: 11, Token: 4, Feature: "bulk", Reason: "normal"}}}}

	for _, c := range []struct {
		name     string
		commands []history.Command
		want     int64
	}{
		{"installed", []history.Command{bulk}, long},
		{"removed", []history.Command{bulk, remove}, short},
		{"replaced", []history.Command{bulk, replace}, short},
		{"installed again", []history.Command{bulk, remove, bulk}, long},
		{"removed while in use", []history.Command{bulk, checkout, remove}, long},
		{"returned after the removal", []history.Command{bulk, checkout, remove, checkin}, long},
		{"returned before the next license change", []history.Command{bulk, checkout, remove, checkin, other}, short},
	} {
		for _, event := range []string{"restore", "recovery", "fence"} {
			t.Run(c.name+"/"+event, func(t *testing.T) {
				h, index := New(), uint64(0)
				apply := func(e history.Entry) {
					index++
					e.Index, e.Term, e.Epoch, e.CalendarMS = index, 1, 1, 1000
					for _, problem := range h.Apply(&e) {
						t.Error(problem)
					}
				}
				apply(history.Entry{Lead: &history.Lead{Node: "n1"}})
				for _, command := range append([]history.Command{install("cad", short)}, c.commands...) {
					apply(history.Entry{Commands: []history.Command{command}})
				}
				want := c.want
				switch event {
				case "restore":
					apply(history.Entry{Commands: []history.Command{{Kind: history.KindRestore, Restore: &history.AuditRestore{Index: index}}}})
				case "recovery":
					apply(history.Entry{Recovered: true})
				case "fence":
					apply(history.Entry{Commands: []history.Command{{Kind: history.KindFence}}})
					want = max(want, standardLife+standardGrace)
				}
				if h.fencedUntil("default") != want {
					t.Errorf("the fence lasts %d s, want %d s", h.fencedUntil("default")/second, want/second)
				}
			})
		}
	}
}
