package fsm

import (
	"bufio"
	"bytes"
	"fmt"
	"hash/crc32"
	"reflect"

	"google.golang.org/protobuf/encoding/protowire"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// KeepEvents is how many recent Dequeued events (a request left the wait queue) a node keeps.
const KeepEvents = keepEvents

// EncodeBatch is like JoinBatch, but uses the protobuf library, so that tests can compare the two.
func EncodeBatch(epoch uint64, stamp lease.Time, cal lease.Date, cmds []lease.Command) ([]byte, error) {
	if len(cmds) > MaxBatch {
		return nil, fmt.Errorf("%d commands exceed the limit of %d per log entry", len(cmds), MaxBatch)
	}
	e := &logv1.Entry{Epoch: epoch, Stamp: int64(stamp), Calendar: int64(cal), Commands: make([]*logv1.Command, len(cmds))}
	for i, c := range cmds {
		pb, err := toCommand(c)
		if err != nil {
			return nil, err
		}
		e.Commands[i] = pb
	}
	return seal(e)
}

// FromCommand decodes one command of an entry.
func FromCommand(pb *logv1.Command) lease.Command { return fromCommand(pb) }

// RenewBuffers is the reusable memory into which CommandIn decodes batched heartbeats.
type RenewBuffers = renewBuffers

// Beats returns the number of heartbeats that fit into the buffers.
func (r *renewBuffers) Beats() int { return cap(r.beats) }

// CommandIn decodes one command of an entry, and stores the sessions of a batched heartbeat in the given buffers.
func CommandIn(room *RenewBuffers, pb *logv1.Command) lease.Command { return commandIn(room, pb) }

// DecodeInto decodes data into an existing message, which may have held another entry before.
func DecodeInto(data []byte, into *logv1.Entry) error { return decode(data, into) }

// Envelope is the size in bytes of the header that precedes an entry's payload.
const Envelope = envelope

// Sealed returns the payload with an entry header that has a valid checksum.
func Sealed(payload []byte) []byte {
	buf := append([]byte{entryVersion, 0, 0, 0, 0}, payload...)
	sum := crc32.Checksum(payload, CRCTable)
	for i := range 4 {
		buf[1+i] = byte(sum >> (24 - 8*i))
	}
	return buf
}

// EveryCommand returns a command of each kind with all fields set, so that tests detect a field that is not encoded.
func EveryCommand() []lease.Command {
	n := 0
	var out []lease.Command
	for _, c := range []lease.Command{
		&lease.Checkout{}, &lease.Renew{}, &lease.CheckIn{}, &lease.Expire{}, &lease.ExpireSession{}, &lease.Kill{},
		&lease.InstallLicense{}, &lease.RemoveLicense{}, &lease.Fence{}, &lease.Tick{}, &RestorePart{}, &Restore{}, &lease.RenewMany{}, &lease.RenewAt{}, &lease.ApplyPolicy{},
		&lease.Borrow{}, &lease.RenewBorrow{}, &lease.ReturnEarly{}, &lease.RevokeBorrow{}, &lease.RotateBorrowKey{}, &lease.SetClusterKey{},
		&lease.Leave{}, &lease.Dequeue{}, &lease.MakeBooking{}, &lease.HoldBooking{}, &lease.CancelBooking{}, &lease.ExpireBooking{},
		&CreateToken{}, &RevokeToken{}, &JoinNode{}, &RaiseVersion{}, &lease.SetNote{}, &lease.CancelWaiter{}, &lease.LiftFence{}, &lease.SetPrices{},
		&lease.ClaimMirror{}, &lease.UpdateMirror{}, &lease.RemoveMirror{}, &lease.ReserveForMirror{}, &lease.TrustKey{},
		&lease.DisputeDate{}, &lease.ConfirmDate{}, &lease.FenceLostGrants{}, &RetireNode{},
		&lease.RecordLogImports{}, &lease.SetProducts{},
	} {
		v := reflect.ValueOf(c).Elem()
		Fill(v, &n)
		if raise, ok := c.(*RaiseVersion); ok {
			raise.Version = FirstVersion // a higher version could stop the node that applies it
		}
		out = append(out, v.Interface().(lease.Command))
		if create, ok := c.(*CreateToken); ok {
			create.Token.Role = access.Metrics // this role has its own kind
			out = append(out, *create)
		}
		if requeue, ok := c.(*lease.Kill); ok { // a plain kill has its own kind
			out = append(out, lease.Kill{Refs: requeue.Refs, By: requeue.By})
		}
		if prices, ok := c.(*lease.SetPrices); ok { // these have their own kinds without the fields of log version 10
			prices.Changes = []lease.PriceChange{prices.Changes[0]}
			prices.Changes[0].End = false
			out = append(out, *prices)
		}
		if products, ok := c.(*lease.SetProducts); ok {
			products.Changes = []lease.ProductChange{products.Changes[0]}
			products.Changes[0].End, products.Changes[0].Named = false, nil
			out = append(out, *products)
		}
	}
	return out
}

// Fill sets every field to a distinct nonzero value.
func Fill(v reflect.Value, n *int) {
	*n++
	switch v.Kind() {
	case reflect.String:
		v.SetString(fmt.Sprint("s", *n))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(*n))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(*n%200 + 1))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 3, 3))
		for i := range v.Len() {
			Fill(v.Index(i), n)
		}
	case reflect.Array:
		for i := range v.Len() {
			Fill(v.Index(i), n)
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		Fill(v.Elem(), n)
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Name != "Machines" && (f.Name != "Seats" || f.Type.Kind() != reflect.Struct) {
				Fill(v.Field(i), n)
			}
		}
	default:
		panic("no value for a " + v.Type().String())
	}
}

// Records returns a sample of each ledger record, paired with its value after conversion to a snapshot record and back.
func Records() map[string][2]any {
	n := 0
	var h lease.Header
	var st Status
	var p lease.PoolRecord
	var s lease.SessionRecord
	var g lease.ChargeRecord
	var l lease.LeaseRecord
	var d lease.DrawRecord
	var pin lease.PinRecord
	var key lease.BorrowKey
	var over lease.Overdrawn
	var place lease.QueueRecord
	var booking lease.BookingRecord
	var booked lease.BookedLease
	var fence lease.FenceRecord
	for _, v := range []any{&h, &st, &p, &s, &g, &l, &pin, &key, &over, &d, &place, &booking, &booked, &fence} {
		Fill(reflect.ValueOf(v).Elem(), &n)
	}
	g.N, s.Last.Kind = uint8(len(g.Members)), lease.DoneCheckIn
	s.Last.Refusal.Detail = "" // a snapshot omits the detail, and a node recovers it from the message
	for _, item := range s.Last.Refused {
		item.Refusal.Detail = ""
	}
	st2, h2 := fromHeader(headerRecord(st, h).GetHeader())
	// Copy the fields that a node does not read from the decoded status, so that they cannot fail the round-trip comparison.
	st2.Now, st2.Calendar, st2.LogVersion = st.Now, st.Calendar, st.LogVersion
	g2, _ := fromGroup(new(groupMessage).of(1, &g).GetGroup())
	return map[string][2]any{
		"header": {h, h2}, "status": {st, st2}, "pool": {p, fromPool(poolRecord(1, &p).GetPool())},
		"session": {s, fromSessionRecord(new(sessionMessage).of(1, &s).GetSession())}, "charge": {g, g2},
		"draw":  {d, fromDraw(drawRecord(1, &d).GetDraw())},
		"lease": {l, fromLeaseRecord(new(leaseMessage).of(1, &l).GetLease())}, "pin": {pin, fromPin(pinRecord(&pin).GetPin())},
		"borrow key": {key, fromBorrowKey(borrowKeyRecord(&key).GetBorrowKey())}, "overdrawn": {over, fromOverdrawn(overdrawnRecord(&over).GetOverdrawn())},
		"place": {place, fromPlace(placeRecord(1, &place).GetPlace())}, "booking": {booking, fromBooking(bookingRecord(1, &booking).GetBooking())},
		"fence":        {fence, fromFence(fenceRecord(fence).GetFence())},
		"booked lease": {booked, fromBookedLease(bookedLeaseRecord(1, booked).GetBookedLease())},
	}
}

// OpenSnapshot returns the records of a snapshot, except for the end record.
func OpenSnapshot(snap []byte) (out []*logv1.SnapshotRecord, err error) {
	r := &recordReader{r: bufio.NewReader(bytes.NewReader(snap)), crc: crc32.New(CRCTable)}
	if err := r.full(make([]byte, len(snapshotMagic))); err != nil {
		return nil, err
	}
	for {
		rec, err := r.next()
		if err != nil || rec.GetEnd() != nil {
			return out, err
		}
		out = append(out, rec)
	}
}

// CloseSnapshot builds a snapshot with a valid checksum from the given records, without validating them.
func CloseSnapshot(recs []*logv1.SnapshotRecord) []byte {
	var buf bytes.Buffer
	w := newRecordWriter(&buf)
	w.write([]byte(snapshotMagic))
	for _, r := range recs {
		w.put(r)
	}
	if err := w.end(); err != nil {
		panic(err)
	}
	return buf.Bytes()
}

// Since returns the first log version in which each kind of command may be proposed.
func Since() map[protowire.Number]uint32 { return since }
