package fsm

import (
	"time"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// This file encodes the commands and snapshot records of mirrors.

// convert applies a function to each element of a list. An empty list gives nil.
func convert[T, U any](list []T, f func(T) U) (out []U) {
	for _, x := range list {
		out = append(out, f(x))
	}
	return out
}

func toClaimMirror(c lease.ClaimMirror) *logv1.Command {
	return &logv1.Command{Kind: &logv1.Command_ClaimMirror{ClaimMirror: &logv1.ClaimMirror{
		Tenant: c.Tenant, Name: c.Name, Process: c.Process, StaleAfter: int64(c.StaleAfter), AnyHost: c.AnyHost, HasReport: c.HasReport, By: c.By}}}
}

func toUpdateMirror(c lease.UpdateMirror) *logv1.Command {
	return &logv1.Command{Kind: &logv1.Command_UpdateMirror{UpdateMirror: &logv1.UpdateMirror{
		Tenant: c.Tenant, Name: c.Name, Claim: c.Claim, Revision: c.Revision, Pools: convert(c.Pools, toExternalChange),
		Complete: c.Complete, ReportAge: int64(c.ReportAge), Problems: convert(c.Problems, toProblem), Resign: c.Resign}}}
}

func toReserveForMirror(c lease.ReserveForMirror) *logv1.Command {
	seats := convert(c.Seats, func(x lease.ReservedSeats) *logv1.ReservedSeats {
		return &logv1.ReservedSeats{Feature: x.Feature, Count: int64(x.Count)}
	})
	return &logv1.Command{Kind: &logv1.Command_ReserveForMirror{ReserveForMirror: &logv1.ReserveForMirror{
		Tenant: c.Tenant,
		Name:   c.Name,
		Seats:  seats,
		By:     c.By,
	}}}
}

func fromClaimMirror(x *logv1.ClaimMirror) lease.ClaimMirror {
	return lease.ClaimMirror{Tenant: x.GetTenant(), Name: x.GetName(), Process: x.GetProcess(), StaleAfter: time.Duration(x.GetStaleAfter()),
		AnyHost: x.GetAnyHost(), HasReport: x.GetHasReport(), By: x.GetBy()}
}

func fromUpdateMirror(x *logv1.UpdateMirror) lease.UpdateMirror {
	return lease.UpdateMirror{
		Tenant:    x.GetTenant(),
		Name:      x.GetName(),
		Claim:     x.GetClaim(),
		Revision:  x.GetRevision(),
		Pools:     convert(x.GetPools(), fromExternalChange),
		Complete:  x.GetComplete(),
		ReportAge: time.Duration(x.GetReportAge()),
		Problems:  convert(x.GetProblems(), fromProblem),
		Resign:    x.GetResign(),
	}
}

func fromReserveForMirror(x *logv1.ReserveForMirror) lease.ReserveForMirror {
	seats := convert(x.GetSeats(), func(x *logv1.ReservedSeats) lease.ReservedSeats {
		return lease.ReservedSeats{Feature: x.GetFeature(), Count: int(x.GetCount())}
	})
	return lease.ReserveForMirror{Tenant: x.GetTenant(), Name: x.GetName(), Seats: seats, By: x.GetBy()}
}

func toProblem(p lease.MirrorProblem) *logv1.MirrorProblem {
	return &logv1.MirrorProblem{Key: p.Key, Text: p.Text}
}

func fromProblem(x *logv1.MirrorProblem) lease.MirrorProblem {
	return lease.MirrorProblem{Key: x.GetKey(), Text: x.GetText()}
}

func toExternalChange(c lease.ExternalChange) *logv1.ExternalChange {
	return &logv1.ExternalChange{Key: toExternalKey(c.ExternalKey), Was: toExternalKey(c.Was), Presence: uint32(c.Presence),
		Facts: toFacts(&c.ExternalFacts), Begun: convert(c.Begun, toExternalCheckout), Ended: c.Ended}
}

func fromExternalChange(x *logv1.ExternalChange) lease.ExternalChange {
	return lease.ExternalChange{ExternalKey: fromExternalKey(x.GetKey()), Was: fromExternalKey(x.GetWas()), Presence: lease.Presence(x.GetPresence()),
		ExternalFacts: fromFacts(x.GetFacts()), Begun: convert(x.GetBegun(), fromExternalCheckout), Ended: x.GetEnded()}
}

func toExternalKey(k lease.ExternalKey) *logv1.ExternalKey {
	if k == (lease.ExternalKey{}) {
		return nil
	}
	return &logv1.ExternalKey{Server: k.Server, Vendor: k.Vendor, Feature: k.Feature, Version: k.Version}
}

func fromExternalKey(x *logv1.ExternalKey) lease.ExternalKey {
	return lease.ExternalKey{Server: x.GetServer(), Vendor: x.GetVendor(), Feature: x.GetFeature(), Version: x.GetVersion()}
}

func toFacts(f *lease.ExternalFacts) *logv1.ExternalFacts {
	return &logv1.ExternalFacts{Total: int64(f.Total), Highest: f.Highest, Headroom: int64(f.Headroom), UseLicense: f.UseLicense,
		Ends: convert(f.Ends, func(x lease.ExternalEnd) *logv1.ExternalEnd {
			return &logv1.ExternalEnd{Seats: int64(x.Seats), At: int64(x.At), Zone: int64(x.Zone)}
		}),
		Reservations: convert(f.Reservations, func(x lease.ExternalReservation) *logv1.ExternalReservation {
			return &logv1.ExternalReservation{Type: uint32(x.For.Type), Name: x.For.Name, Seats: int64(x.Seats)}
		}),
		Queue: convert(f.Queue, func(x lease.ExternalWaiter) *logv1.ExternalWaiter {
			return &logv1.ExternalWaiter{User: x.User, Host: x.Host, Version: x.Version, Count: int64(x.Count)}
		}),
	}
}

func fromFacts(f *logv1.ExternalFacts) lease.ExternalFacts {
	return lease.ExternalFacts{Total: int(f.GetTotal()), Highest: f.GetHighest(), Headroom: int(f.GetHeadroom()), UseLicense: f.GetUseLicense(),
		Ends: convert(f.GetEnds(), func(x *logv1.ExternalEnd) lease.ExternalEnd {
			return lease.ExternalEnd{Seats: int(x.GetSeats()), At: lease.Date(x.GetAt()), Zone: int(x.GetZone())}
		}),
		Reservations: convert(f.GetReservations(), func(x *logv1.ExternalReservation) lease.ExternalReservation {
			return lease.ExternalReservation{For: lease.Subject{Type: lease.SubjectType(x.GetType()), Name: x.GetName()}, Seats: int(x.GetSeats())}
		}),
		Queue: convert(f.GetQueue(), func(x *logv1.ExternalWaiter) lease.ExternalWaiter {
			return lease.ExternalWaiter{User: x.GetUser(), Host: x.GetHost(), Version: x.GetVersion(), Count: int(x.GetCount())}
		}),
	}
}

func toExternalCheckout(c lease.ExternalCheckout) *logv1.ExternalCheckout {
	return &logv1.ExternalCheckout{Id: c.ID, User: c.User, Host: c.Host, Display: c.Display, Version: c.Version, PoolVersion: c.PoolVersion,
		Count: int64(c.Count), Start: int64(c.Start), Linger: c.Linger}
}

func fromExternalCheckout(x *logv1.ExternalCheckout) lease.ExternalCheckout {
	return lease.ExternalCheckout{
		ID:          x.GetId(),
		User:        x.GetUser(),
		Host:        x.GetHost(),
		Display:     x.GetDisplay(),
		Version:     x.GetVersion(),
		PoolVersion: x.GetPoolVersion(),
		Count:       int(x.GetCount()),
		Start:       lease.Date(x.GetStart()),
		Linger:      x.GetLinger(),
	}
}

func writeMirrors(w *recordWriter, f *lease.View) {
	for _, m := range f.Mirrors() {
		w.put(mirrorRecord(m))
	}
	f.ExternalPools(func(slot uint32, p *lease.ExternalPoolRecord) bool { return w.put(externalPoolRecord(slot, p)) })
	f.ExternalCheckouts(func(slot uint32, h *lease.ExternalCheckoutRecord) bool { return w.put(externalHolderRecord(slot, h)) })
}

func mirrorRecord(m *lease.MirrorRecord) *logv1.SnapshotRecord {
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Mirror{Mirror: &logv1.MirrorRecord{
		Tenant: m.Tenant, Name: m.Name, Process: m.Process, Claim: m.Claim, Revision: m.Revision, Claimed: int64(m.Claimed), Seen: int64(m.Seen),
		Reported: int64(m.Reported.At), ReportedDate: int64(m.Reported.Date), StaleAfter: int64(m.StaleAfter),
		AnyHost: m.AnyHost, Problems: convert(m.Problems, toProblem), Legacy: m.Legacy,
	}}}
}

func fromMirrorRecord(x *logv1.MirrorRecord) lease.MirrorRecord {
	return lease.MirrorRecord{
		Tenant:     x.GetTenant(),
		Name:       x.GetName(),
		Process:    x.GetProcess(),
		Claim:      x.GetClaim(),
		Revision:   x.GetRevision(),
		Claimed:    lease.Time(x.GetClaimed()),
		Seen:       lease.Time(x.GetSeen()),
		Reported:   lease.Moment{At: lease.Time(x.GetReported()), Date: lease.Date(x.GetReportedDate())},
		StaleAfter: time.Duration(x.GetStaleAfter()),
		AnyHost:    x.GetAnyHost(),
		Problems:   convert(x.GetProblems(), fromProblem),
		Legacy:     x.GetLegacy(),
	}
}

func externalPoolRecord(slot uint32, p *lease.ExternalPoolRecord) *logv1.SnapshotRecord {
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_ExternalPool{ExternalPool: &logv1.ExternalPoolRecord{
		Slot: slot, Tenant: p.Tenant, Mirror: p.Mirror, Key: toExternalKey(p.ExternalKey), Facts: toFacts(&p.ExternalFacts),
		Listed: p.Listed, LastListed: int64(p.LastListed.At), LastListedDate: int64(p.LastListed.Date), Licensed: p.Licensed,
	}}}
}

func fromExternalPoolRecord(x *logv1.ExternalPoolRecord) lease.ExternalPoolRecord {
	return lease.ExternalPoolRecord{
		Tenant: x.GetTenant(), Mirror: x.GetMirror(), ExternalKey: fromExternalKey(x.GetKey()), ExternalFacts: fromFacts(x.GetFacts()),
		Listed: x.GetListed(), LastListed: lease.Moment{At: lease.Time(x.GetLastListed()), Date: lease.Date(x.GetLastListedDate())}, Licensed: x.GetLicensed(),
	}
}

func externalHolderRecord(slot uint32, h *lease.ExternalCheckoutRecord) *logv1.SnapshotRecord {
	parts := convert(h.Parts, func(p lease.CheckoutPart) *logv1.HolderPart {
		return &logv1.HolderPart{Lease: p.Lease, Seats: int64(p.Seats)}
	})
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_ExternalHolder{ExternalHolder: &logv1.ExternalHolderRecord{
		Slot: slot, Pool: h.Pool, Checkout: toExternalCheckout(h.ExternalCheckout), Parts: parts, Loosened: int64(h.Loosened),
	}}}
}

func fromExternalHolderRecord(x *logv1.ExternalHolderRecord) lease.ExternalCheckoutRecord {
	parts := convert(x.GetParts(), func(p *logv1.HolderPart) lease.CheckoutPart {
		return lease.CheckoutPart{Lease: p.GetLease(), Seats: int(p.GetSeats())}
	})
	return lease.ExternalCheckoutRecord{
		Pool:             x.GetPool(),
		ExternalCheckout: fromExternalCheckout(x.GetCheckout()),
		Parts:            parts,
		Loosened:         lease.Time(x.GetLoosened()),
	}
}

// AuditMirror describes a mirror's command. The leases that an update begins and ends are in the command's events.
type AuditMirror struct {
	Name    string `json:"name"`
	Process string `json:"process,omitempty"`
	// Complete is true if the update completes a report.
	Complete bool                `json:"complete,omitempty"`
	Pools    []AuditExternalPool `json:"pools,omitempty"`
}

// AuditExternalPool is an external pool that a command changes. For reserve_for_mirror, Seats is the number of reserved seats.
type AuditExternalPool struct {
	Server  string `json:"server,omitempty"`
	Vendor  string `json:"vendor,omitempty"`
	Feature string `json:"feature"`
	Version string `json:"version,omitempty"`
	Seats   int    `json:"seats"`
	State   string `json:"state,omitempty"`
}

var presenceNames = map[lease.Presence]string{lease.PoolLoading: "loading", lease.PoolMissing: "missing", lease.PoolRemoved: "removed"}

func auditMirror(cmd lease.Command) AuditCommand {
	switch c := cmd.(type) {
	case lease.ClaimMirror:
		return AuditCommand{Kind: "claim_mirror", Tenant: c.Tenant, By: c.By, Mirror: &AuditMirror{Name: c.Name, Process: c.Process}}
	case lease.UpdateMirror:
		pools := convert(c.Pools, func(p lease.ExternalChange) AuditExternalPool {
			return AuditExternalPool{p.Server, p.Vendor, p.Feature, p.Version, p.Total, presenceNames[p.Presence]}
		})
		return AuditCommand{Kind: "update_mirror", Tenant: c.Tenant, Mirror: &AuditMirror{Name: c.Name, Complete: c.Complete, Pools: pools}}
	case lease.ReserveForMirror:
		pools := convert(c.Seats, func(x lease.ReservedSeats) AuditExternalPool {
			return AuditExternalPool{Feature: x.Feature, Seats: x.Count}
		})
		return AuditCommand{Kind: "reserve_for_mirror", Tenant: c.Tenant, By: c.By, Mirror: &AuditMirror{Name: c.Name, Pools: pools}}
	}
	c := cmd.(lease.RemoveMirror)
	return AuditCommand{Kind: "remove_mirror", Tenant: c.Tenant, By: c.By, Mirror: &AuditMirror{Name: c.Name}}
}
