package fsm

import (
	"fmt"
	"time"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// This file has the encoder and the decoder for each kind of snapshot record.

func headerRecord(st Status, h lease.Header) *logv1.SnapshotRecord {
	var jumps []*logv1.CalendarJump
	for _, j := range h.Jumps {
		if j != (lease.Jump{}) {
			jumps = append(jumps, &logv1.CalendarJump{From: int64(j.From), At: int64(j.At)})
		}
	}
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Header{Header: &logv1.SnapshotHeader{
		Version: h.LogVersion, ClusterId: st.ClusterID,
		EpochIndex: st.Epoch.Index, EpochTerm: st.Epoch.Term, EpochNode: st.Epoch.Node, EpochApiAddress: st.Epoch.APIAddress,
		AppliedIndex: st.AppliedIndex, AppliedTerm: st.AppliedTerm, StateHash: st.StateHash[:],
		Now: int64(h.Now), Calendar: int64(h.Calendar), Anchor: int64(h.Anchor), AnchorTime: int64(h.AnchorTime),
		HeldSince: int64(h.HeldSince), FenceUntil: int64(h.FenceUntil), UnknownSince: int64(h.UnknownSince),
		ServedPriority: int64(h.ServedTo.Priority), ServedTicket: h.ServedTo.Ticket,
		Floor: uint64(h.Floor), High: uint64(h.High), Grants: h.Grants, Places: h.Places, Bookings: h.Bookings, Handles: h.Handles,
		Recoveries: st.Recoveries, Lineage: st.Lineage, Retired: st.Retired.IDs(),
		Disputed: int64(h.Disputed), Jumps: jumps, Rewinds: h.Rewind.Count, RewindKept: int64(h.Rewind.Kept), RewindShift: int64(h.Rewind.Shift),
		ForgottenUntil: int64(h.ForgottenUntil), LostSince: int64(h.LostSince),
	}}}
}

func fromHeader(x *logv1.SnapshotHeader) (Status, lease.Header) {
	st := Status{
		ClusterID:    x.ClusterId,
		Epoch:        Epoch{Index: x.EpochIndex, Term: x.EpochTerm, Node: x.EpochNode, APIAddress: x.EpochApiAddress},
		AppliedIndex: x.AppliedIndex, AppliedTerm: x.AppliedTerm,
		LogVersion: x.Version,
		Recoveries: x.Recoveries, Lineage: x.Lineage, Retired: retiredOf(x.Retired),
	}
	copy(st.StateHash[:], x.StateHash)
	var jumps lease.Jumps
	for at, j := range x.Jumps[:min(len(x.Jumps), len(jumps))] {
		jumps[at] = lease.Jump{From: lease.Date(j.GetFrom()), At: lease.Time(j.GetAt())}
	}
	return st, lease.Header{
		Disputed: lease.Date(x.Disputed), Jumps: jumps, Rewind: lease.Rewind{Count: x.Rewinds, Kept: lease.Date(x.RewindKept), Shift: lease.Date(x.RewindShift)},
		ForgottenUntil: lease.Time(x.ForgottenUntil), LostSince: lease.Time(x.LostSince),
		LogVersion: x.Version, Now: lease.Time(x.Now), Calendar: lease.Date(x.Calendar), Anchor: lease.Date(x.Anchor), AnchorTime: lease.Time(x.AnchorTime),
		HeldSince: lease.Time(x.HeldSince), FenceUntil: lease.Time(x.FenceUntil), UnknownSince: lease.Time(x.UnknownSince),
		ServedTo: lease.Turn{Priority: int(x.ServedPriority), Ticket: x.ServedTicket},
		Floor:    lease.Token(x.Floor), High: lease.Token(x.High), Grants: x.Grants, Places: x.Places, Bookings: x.Bookings, Handles: x.Handles,
	}
}

func licenseRecord(l *lease.License) *logv1.SnapshotRecord {
	x := &logv1.PartitionedLicense{License: toLicense(l)}
	for _, p := range l.Partitions() {
		x.Partitions = append(x.Partitions, &logv1.FeaturePartition{Feature: p.Feature, Version: p.Version, Variant: p.Variant, Partition: p.Partition})
	}
	if len(x.Partitions) == 0 {
		return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Licence{Licence: x.License}}
	}
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_PartitionedLicense{PartitionedLicense: x}}
}

func poolRecord(slot uint32, p *lease.PoolRecord) *logv1.SnapshotRecord {
	var former []*logv1.FormerLicense
	for _, x := range p.Former {
		former = append(former, &logv1.FormerLicense{Document: x.Document, Keys: x.Keys, Bound: x.Bound})
	}
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Pool{Pool: &logv1.PoolRecord{
		Slot: slot, Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version,
		Lifespan: int64(p.Profile.Lifespan), Grace: int64(p.Profile.Grace),
		ShareBy: uint32(p.Share.By), ShareMaxSessions: int64(p.Share.MaxSessions), ShareTotal: int64(p.Share.Total),
		Charged: p.Charged, Grants: p.Grants, Releases: p.Releases, SeatMillis: p.SeatMillis,
		Terms: toTerms(&p.Terms), Mirror: p.Source.Mirror, Server: p.Source.Server, Partition: p.Partition, Former: former,
		ReplacedBy: p.ReplacedBy,
	}}}
}

func fromPool(x *logv1.PoolRecord) lease.PoolRecord {
	var former []lease.FormerLicense
	for _, f := range x.Former {
		former = append(former, lease.FormerLicense{Document: f.Document, Provenance: lease.Provenance{Keys: f.Keys, Bound: f.Bound}})
	}
	return lease.PoolRecord{
		PoolKey: lease.PoolKey{
			Tenant: x.Tenant, Vendor: x.Vendor, Feature: x.Feature, Version: x.Version,
			Profile: lease.Profile{Lifespan: time.Duration(x.Lifespan), Grace: time.Duration(x.Grace)},
			Share:   lease.ShareRule{By: lease.Mask(x.ShareBy), MaxSessions: int(x.ShareMaxSessions), Total: int(x.ShareTotal)},
			Terms:   fromTerms(x.Terms), Source: lease.ExternalSource{Mirror: x.Mirror, Server: x.Server}, Partition: x.Partition,
		},
		Charged: x.Charged, Grants: x.Grants, Releases: x.Releases, SeatMillis: x.SeatMillis, Former: former, ReplacedBy: x.ReplacedBy,
	}
}

// sessionMessage, groupMessage and leaseMessage are reusable buffers for encoding snapshot records. Reuse matters
// because a snapshot can contain millions of these records. The record returned by the "of" method is valid only until
// the next call.
type sessionMessage struct {
	record    logv1.SnapshotRecord
	kind      logv1.SnapshotRecord_Session
	session   logv1.SessionRecord
	principal logv1.Principal
}

func (m *sessionMessage) of(slot uint32, s *lease.SessionRecord) *logv1.SnapshotRecord {
	p := &m.principal
	x := &m.session
	FillPrincipal(p, s.Principal)
	x.Slot = slot
	x.Id = s.ID[:]
	x.Digest = s.Digest[:]
	x.Tenant = s.Tenant
	x.Principal = p
	x.InstanceId = s.InstanceID
	x.Incarnation = s.Incarnation
	x.Seq = s.Seq
	x.Last = toDone(&s.Last)
	x.Renewed = int64(s.Renewed)
	x.Rev = s.Rev
	x.Lifespan = int64(s.Lifespan)
	x.Grace = int64(s.Grace)
	x.First = s.First
	x.Tail = s.Tail
	x.Leases = s.Leases
	x.Ephemeral = s.Ephemeral
	x.Closed = s.Closed
	x.UserVerified = s.UserVerified
	x.Exempt = s.Exempt
	x.Lost = toLost(s.Lost)
	x.Told = int64(s.Told)
	m.kind.Session = x
	m.record.Kind = &m.kind
	return &m.record
}

func fromSessionRecord(x *logv1.SessionRecord) lease.SessionRecord {
	s := lease.SessionRecord{
		Tenant: x.Tenant, Principal: FromPrincipal(x.Principal), InstanceID: x.InstanceId,
		Incarnation: x.Incarnation, Seq: x.Seq, Last: fromDone(x.Last), Renewed: lease.Time(x.Renewed), Rev: x.Rev,
		Lifespan: time.Duration(x.Lifespan), Grace: time.Duration(x.Grace), First: x.First, Tail: x.Tail, Leases: x.Leases,
		Ephemeral: x.Ephemeral, Closed: x.Closed, UserVerified: x.UserVerified, Exempt: x.Exempt, Lost: fromLost(x.Lost), Told: int(x.Told),
	}
	copy(s.ID[:], x.Id)
	copy(s.Digest[:], x.Digest)
	return s
}

type groupMessage struct {
	record logv1.SnapshotRecord
	kind   logv1.SnapshotRecord_Group
	group  logv1.GroupRecord
}

func (m *groupMessage) of(slot uint32, g *lease.ChargeRecord) *logv1.SnapshotRecord {
	x := &m.group
	x.Slot = slot
	x.Pool = g.Pool
	x.Seats = g.Seats
	x.Members = g.Members[:g.N]
	x.Shared = g.Shared
	x.Excess = uint32(g.Excess)
	x.Overdraft = g.Overdraft
	m.kind.Group = x
	m.record.Kind = &m.kind
	return &m.record
}

func fromGroup(x *logv1.GroupRecord) (lease.ChargeRecord, error) {
	g := lease.ChargeRecord{Pool: x.Pool, Seats: x.Seats, Shared: x.Shared, Excess: uint8(x.Excess), Overdraft: x.Overdraft, N: uint8(len(x.Members))}
	if len(x.Members) > len(g.Members) {
		return g, fmt.Errorf("snapshot: a share group has too many members (%d)", len(x.Members))
	}
	copy(g.Members[:], x.Members)
	return g, nil
}

type leaseMessage struct {
	record logv1.SnapshotRecord
	kind   logv1.SnapshotRecord_Lease
	lease  logv1.LeaseRecord
}

func (m *leaseMessage) of(slot uint32, l *lease.LeaseRecord) *logv1.SnapshotRecord {
	x := &m.lease
	x.Slot = slot
	x.Id = uint64(l.ID)
	x.Token = uint64(l.Token)
	x.Session = l.Session
	x.Group = l.Group
	x.Next = l.Next
	x.Prev = l.Prev
	x.Count = l.Count
	x.Granted = int64(l.Granted)
	x.Since = int64(l.Since)
	x.Handle = uint32(l.Handle)
	x.Lifespan = int64(l.Profile.Lifespan)
	x.Grace = int64(l.Profile.Grace)
	x.RequestedVersion = l.RequestedVersion
	x.RequestedWait = int64(l.RequestedWait)
	x.JobUser = l.Job.User
	x.JobProject = l.Job.Project
	m.kind.Lease = x
	m.record.Kind = &m.kind
	return &m.record
}

func fromLeaseRecord(x *logv1.LeaseRecord) lease.LeaseRecord {
	return lease.LeaseRecord{
		ID: lease.ID(x.Id), Token: lease.Token(x.Token), Session: x.Session, Group: x.Group,
		Next: x.Next, Prev: x.Prev, Count: x.Count, Granted: lease.Time(x.Granted), Since: lease.Date(x.Since), Handle: lease.Handle(x.Handle),
		RequestedVersion: x.RequestedVersion, RequestedWait: time.Duration(x.RequestedWait),
		Job:     lease.JobOwner{User: x.JobUser, Project: x.JobProject},
		Profile: lease.Profile{Lifespan: time.Duration(x.Lifespan), Grace: time.Duration(x.Grace)},
	}
}

func pinRecord(p *lease.PinRecord) *logv1.SnapshotRecord {
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Pin{Pin: &logv1.PinRecord{
		Slot: p.Slot, Kind: uint32(p.Kind), End: int64(p.End), Until: int64(p.Until), Revoked: p.Revoked,
	}}}
}

func fromPin(x *logv1.PinRecord) lease.PinRecord {
	return lease.PinRecord{Slot: x.Slot, Pin: lease.Pin{
		Kind: lease.PinKind(x.Kind), End: lease.Time(x.End), Until: lease.Date(x.Until), Revoked: x.Revoked,
	}}
}

func fenceRecord(f lease.FenceRecord) *logv1.SnapshotRecord {
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Fence{Fence: &logv1.FenceRecord{
		Tenant: f.Tenant, Feature: f.Feature, Until: int64(f.Until), Lifted: f.Lifted, By: f.By,
	}}}
}

func fromFence(x *logv1.FenceRecord) lease.FenceRecord {
	return lease.FenceRecord{Tenant: x.Tenant, Feature: x.Feature, Until: lease.Time(x.Until), Lifted: x.Lifted, By: x.By}
}

func toNote(n lease.Note, time int64) *logv1.Note {
	return &logv1.Note{Tenant: n.Tenant, Key: n.Key, Text: n.Text, Author: n.Author, Time: time}
}

func fromNote(x *logv1.Note) lease.Note {
	return lease.Note{Tenant: x.GetTenant(), Key: x.GetKey(), Text: x.GetText(), Author: x.GetAuthor()}
}

// resetForReuse clears a session, group or lease record so that the next record can be decoded into it. Reuse is safe
// because the ledger keeps no pointers into these records. resetForReuse returns nil for other kinds of records.
func resetForReuse(rec *logv1.SnapshotRecord) *logv1.SnapshotRecord {
	switch k := rec.Kind.(type) {
	case *logv1.SnapshotRecord_Session:
		k.Session.ResetVT()
	case *logv1.SnapshotRecord_Group:
		k.Group.ResetVT()
	case *logv1.SnapshotRecord_Lease:
		k.Lease.ResetVT()
	default:
		return nil
	}
	return rec
}

// loadRecord passes one snapshot record to the loader. It validates row numbers before they are used as indexes, so
// that a corrupt record cannot make the node allocate unlimited memory.
func loadRecord(load *lease.Loader, rec *logv1.SnapshotRecord) error {
	inRange := func(slot uint32) bool { return slot != 0 && slot <= lease.MaxLeases }
	valid := true
	switch k := rec.Kind.(type) {
	case *logv1.SnapshotRecord_Licence:
		l := fromLicense(k.Licence)
		load.License(&l)
	case *logv1.SnapshotRecord_PartitionedLicense:
		l := fromLicense(k.PartitionedLicense.GetLicense())
		load.License(&l)
		for _, x := range k.PartitionedLicense.GetPartitions() {
			load.Partition(lease.FeaturePartition{Feature: x.Feature, Version: x.Version, Variant: x.Variant, Partition: x.Partition})
		}
	case *logv1.SnapshotRecord_Policy:
		p := fromPolicy(k.Policy)
		load.Policy(&p)
	case *logv1.SnapshotRecord_Pool:
		if valid = inRange(k.Pool.Slot); valid {
			load.Pool(k.Pool.Slot, fromPool(k.Pool))
		}
	case *logv1.SnapshotRecord_Seats:
		return loadSeats(load, k.Seats)
	case *logv1.SnapshotRecord_Session:
		if valid = inRange(k.Session.Slot); valid {
			load.Session(k.Session.Slot, fromSessionRecord(k.Session))
		}
	case *logv1.SnapshotRecord_Group:
		g, err := fromGroup(k.Group)
		if err != nil {
			return err
		}
		if valid = inRange(k.Group.Slot); valid {
			load.Charge(k.Group.Slot, g)
		}
	case *logv1.SnapshotRecord_Draw:
		if valid = inRange(k.Draw.Slot); valid {
			load.Draw(k.Draw.Slot, fromDraw(k.Draw))
		}
	case *logv1.SnapshotRecord_Lease:
		if valid = inRange(k.Lease.Slot); valid {
			load.Lease(k.Lease.Slot, fromLeaseRecord(k.Lease))
		}
	case *logv1.SnapshotRecord_Note:
		load.Note(lease.NoteRecord{Note: fromNote(k.Note), Until: lease.Time(k.Note.GetTime())})
	case *logv1.SnapshotRecord_Mirror:
		load.Mirror(fromMirrorRecord(k.Mirror))
	case *logv1.SnapshotRecord_ExternalPool:
		load.ExternalPool(k.ExternalPool.GetSlot(), fromExternalPoolRecord(k.ExternalPool))
	case *logv1.SnapshotRecord_ExternalHolder:
		load.ExternalCheckout(k.ExternalHolder.GetSlot(), fromExternalHolderRecord(k.ExternalHolder))
	case *logv1.SnapshotRecord_Cutoff:
		load.Cutoff(fromCutoff(k.Cutoff))
	case *logv1.SnapshotRecord_TrustedKey:
		load.TrustedKey(k.TrustedKey.GetKey())
	case *logv1.SnapshotRecord_LogImport:
		load.LogImport(fromLogImport(k.LogImport))
	case *logv1.SnapshotRecord_Price:
		load.Price(fromPriceRecord(k.Price))
	case *logv1.SnapshotRecord_Product:
		load.Product(fromProductRecord(k.Product))
	case *logv1.SnapshotRecord_Fence:
		load.Fence(fromFence(k.Fence))
	case *logv1.SnapshotRecord_ClusterKey:
		load.ClusterSeed(fromClusterKey(k.ClusterKey))
	case *logv1.SnapshotRecord_BorrowKey:
		load.BorrowKey(fromBorrowKey(k.BorrowKey))
	case *logv1.SnapshotRecord_Overdrawn:
		load.Overdrawn(fromOverdrawn(k.Overdrawn))
	case *logv1.SnapshotRecord_Pin:
		if valid = inRange(k.Pin.Slot); valid {
			load.Pin(fromPin(k.Pin))
		}
	default:
		valid = loadQueue(load, rec)
	}
	if !valid {
		return fmt.Errorf("snapshot: a record has an unknown kind or an invalid row number: %T", rec.Kind)
	}
	return nil
}

func loadSeats(load *lease.Loader, x *logv1.SeatRecords) error {
	if len(x.Group) != len(x.Number) || len(x.Last) != len(x.Number) {
		return fmt.Errorf("snapshot: the seat lists of pool %d have different lengths", x.Pool)
	}
	if x.Pool == 0 || x.Pool > lease.MaxLeases {
		return fmt.Errorf("snapshot: a seat record refers to the invalid pool %d", x.Pool)
	}
	for i, n := range x.Number {
		if n == 0 || n > lease.MaxSeatNumber {
			return fmt.Errorf("snapshot: invalid seat number %d", n)
		}
		load.Seat(x.Pool, n, lease.SeatRecord{Group: x.Group[i], Last: lease.Token(x.Last[i])})
	}
	return nil
}

func toLost(list []lease.Lost) []*logv1.LostRecord {
	var out []*logv1.LostRecord
	for _, x := range list {
		out = append(out, &logv1.LostRecord{Ref: toRef(x.Ref), Feature: x.Feature, Reason: uint32(x.Reason), Count: int64(x.Count), Until: int64(x.Until)})
	}
	return out
}

func fromLost(list []*logv1.LostRecord) []lease.Lost {
	var out []lease.Lost
	for _, x := range list {
		out = append(out, lease.Lost{Ref: fromRef(x.Ref), Feature: x.Feature, Reason: lease.Release(x.Reason), Count: int(x.Count), Until: lease.Time(x.Until)})
	}
	return out
}

func toDone(d *lease.Done) *logv1.DoneRecord {
	if d.Kind == lease.DoneNothing {
		return nil
	}
	x := &logv1.DoneRecord{Kind: uint32(d.Kind), Lost: toLost(d.Lost), Refused: toRefusedItems(d.Refused), Refusal: toRefusal(d.Refusal)}
	if len(d.Granted) > 0 {
		x.Granted = toRefs(nil, d.Granted)
	}
	for _, r := range d.Released {
		x.Released = append(x.Released, &logv1.ReleasedRecord{Ref: toRef(r.Ref), Feature: r.Feature, Count: int64(r.Count), Reason: uint32(r.Reason)})
	}
	return x
}

func fromDone(x *logv1.DoneRecord) lease.Done {
	if x == nil {
		return lease.Done{}
	}
	d := lease.Done{
		Kind:    lease.DoneKind(x.Kind),
		Granted: fromRefs(x.Granted),
		Lost:    fromLost(x.Lost),
		Refused: fromRefusedItems(x.Refused),
		Refusal: fromRefusal(x.Refusal),
	}
	for _, r := range x.Released {
		d.Released = append(d.Released, lease.Released{Ref: fromRef(r.Ref), Feature: r.Feature, Count: int(r.Count), Reason: lease.Release(r.Reason)})
	}
	return d
}
