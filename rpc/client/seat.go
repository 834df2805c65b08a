package client

import (
	"cmp"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Seat is the interface that [*Lease] and [*BorrowedSeat] share. Use Seat for a license check that works both online
// and offline.
type Seat interface {
	// Valid reports whether the program may use the seat now.
	Valid() bool
	// Remaining returns how long the seat stays valid without further contact with the cluster.
	Remaining() time.Duration
	// Feature returns the name of the feature.
	Feature() string
	// Version returns the highest version of the feature that the license covers.
	Version() string
	// Count returns the number of seats.
	Count() int
	// License returns the details of the license that the seat comes from.
	License() License
	// Close ends this program's use of the seat.
	Close() error
}

var _, _ Seat = (*Lease)(nil), (*BorrowedSeat)(nil)

// License describes the license that a seat comes from. If Config.VendorKeys is set, the details are read from the
// license file that the vendor signed. Without VendorKeys, the details come from the cluster and are not verified.
type License struct {
	ID, Customer, Vendor string
	// Variant is free text that the vendor put in the feature's license entry, such as an edition.
	Variant string
	// Expires is when the feature's license expires, at the end of its last valid day. Expires is zero if the license
	// never expires. During the license's grace days, Expires is in the past although the seat is still valid.
	Expires time.Time
	// Attributes holds the values that the vendor signed for the feature, such as a limit on cores.
	Attributes lease.Attributes `json:",omitempty"`
}

// licenseOfLease returns the license details of a lease, without the expiry date. endingAt adds that date.
func licenseOfLease(l *pb.Lease) License {
	return License{
		ID:         l.GetLicenseId(),
		Customer:   l.GetCustomer(),
		Vendor:     l.GetVendor(),
		Variant:    l.GetVariant(),
		Attributes: lease.AttributesOf(l.GetAttributes()),
	}
}

func (l License) endingAt(date string) License {
	if end, err := time.Parse(time.RFC3339, date); err == nil {
		l.Expires = end.UTC()
	}
	return l
}

func licenseOfSeat(s proof.Seat) License {
	l := License{ID: s.Licence, Customer: s.Customer, Vendor: s.Vendor, Variant: s.Variant, Attributes: s.Attributes}
	if s.End != 0 {
		l.Expires = s.End.Time().UTC()
	}
	return l
}

// License returns the details of the license that the seat comes from.
func (s *BorrowedSeat) License() License {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.signed, s.saved.License, License{ID: s.Claims.Licence, Vendor: s.Claims.Vendor})
}

func (s *BorrowedSeat) claims() offline.Claims {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Claims
}

// Feature returns the name of the borrowed feature.
func (s *BorrowedSeat) Feature() string { return s.claims().Feature }

// Version returns the highest version of the feature that the license covers.
func (s *BorrowedSeat) Version() string { return s.claims().Version }

// Count returns the number of borrowed seats.
func (s *BorrowedSeat) Count() int { return s.claims().Count }

// Remaining returns how long the seat stays valid without a renewal.
func (s *BorrowedSeat) Remaining() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until == 0 {
		return 0
	}
	return max(s.until.Sub(s.clock()), 0)
}

// Close ends this program's use of the seat. The seat stays borrowed, and other programs on this machine can
// use it.
func (s *BorrowedSeat) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = 0
	s.release()
	return nil
}

// lossReason returns why a seat that used to be valid is no longer valid.
func (s *BorrowedSeat) lossReason() lease.Reason {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.saved.Revoked {
		return lease.Reason(offline.Revoked)
	}
	return lease.Reason(offline.Expired)
}
