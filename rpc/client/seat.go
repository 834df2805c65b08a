package client

import (
	"cmp"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Seat is what a licence check needs of a seat, wherever it is: a *Lease or a *BorrowedSeat.
type Seat interface {
	// Valid says whether the program may go on at this moment.
	Valid() bool
	// Remaining is how long it may if nothing more is heard from the cluster.
	Remaining() time.Duration
	Feature() string
	Version() string
	Count() int
	Licence() Licence
	// Close ends this program's use of the seat.
	Close() error
}

var _, _ Seat = (*Lease)(nil), (*BorrowedSeat)(nil)

// Licence says whose seat it is. With Config.VendorKeys it is read from the file that the vendor
// signed; without, it is the cluster's word.
type Licence struct {
	ID, Customer, Vendor string
	// Variant is the vendor's own text on the licence's line, such as an edition.
	Variant string
	// Expires is the first instant after the line's last day; zero means never. During the days of
	// grace it lies in the past.
	Expires time.Time
}

// licenceOfLease is without the end.
func licenceOfLease(l *pb.Lease) Licence {
	return Licence{ID: l.GetLicenseId(), Customer: l.GetCustomer(), Vendor: l.GetVendor(), Variant: l.GetVariant()}
}

func (l Licence) endingAt(date string) Licence {
	if end, err := time.Parse(time.RFC3339, date); err == nil {
		l.Expires = end.UTC()
	}
	return l
}

func licenceOfSeat(s proof.Seat) Licence {
	l := Licence{ID: s.Licence, Customer: s.Customer, Vendor: s.Vendor, Variant: s.Variant}
	if s.End != 0 {
		l.Expires = s.End.Time().UTC()
	}
	return l
}

// Licence says whose seat it is.
func (s *BorrowedSeat) Licence() Licence {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.signed, s.saved.Licence, Licence{ID: s.Claims.Licence, Vendor: s.Claims.Vendor})
}

func (s *BorrowedSeat) claims() offline.Claims {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Claims
}

// Feature is what was borrowed.
func (s *BorrowedSeat) Feature() string { return s.claims().Feature }

// Version is the highest version the licence covers.
func (s *BorrowedSeat) Version() string { return s.claims().Version }

// Count is how many seats were borrowed.
func (s *BorrowedSeat) Count() int { return s.claims().Count }

// Remaining is how long the seat stays valid without a renewal.
func (s *BorrowedSeat) Remaining() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until == 0 {
		return 0
	}
	return max(s.until.Sub(s.clock()), 0)
}

// Close ends this program's use. The seat stays borrowed, for other programs on this machine.
func (s *BorrowedSeat) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = 0
	s.release()
	return nil
}

// whyOver is the reason of a seat that was valid and is not.
func (s *BorrowedSeat) whyOver() lease.Reason {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.saved.Revoked {
		return lease.Reason(offline.Revoked)
	}
	return lease.Reason(offline.Expired)
}
