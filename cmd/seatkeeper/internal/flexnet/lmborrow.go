package flexnet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

const lmborrowUsage = `usage: lmborrow -status
       lmborrow -return [-c license_file_list] feature
to borrow: seatkeeper borrow FEATURE --for 72h
`

// lmborrow lists or returns the seats borrowed on this machine. The -status option works offline.
func (u *lmutil) lmborrow(ctx context.Context, args []string) error {
	list, rest := LmList(args)
	switch {
	case len(rest) > 0 && rest[0] == "-status":
		seats, err := u.borrowed()
		if err != nil {
			return u.fail(ctx, "lmborrow", err)
		}
		writeBorrowed(u.stdout, seats)
		return nil
	case len(rest) > 1 && rest[0] == "-return":
		return u.onPath(list, untilFirstSuccess, func(u *lmutil) error { return u.returnBorrowed(ctx, rest[len(rest)-1]) })
	}
	fmt.Fprint(u.stdout, lmborrowUsage)
	return &cli.ExitError{Code: cli.ExitError1}
}

func (u *lmutil) borrowed() ([]*client.BorrowedSeat, error) {
	dir, err := cli.BorrowFolder(u.App, "")
	if err != nil {
		return nil, err
	}
	return client.BorrowedSeats(dir)
}

func (u *lmutil) returnBorrowed(ctx context.Context, feature string) error {
	seats, err := u.borrowed()
	if err != nil {
		return u.fail(ctx, "lmborrow", err)
	}
	fmt.Fprintln(u.stdout, "lmborrow - Seatkeeper lmstat-format view")
	returned := 0
	var inUse error
	for _, s := range seats {
		if lmFeatureName(s.Claims.Feature) != lmFeatureName(feature) {
			continue
		}
		err := u.conn.Client.ReturnBorrowed(ctx, s)
		if offline.CodeOf(err) == offline.InUse { // other seats may be unused
			inUse = err
			continue
		}
		if err != nil {
			return u.fail(ctx, "lmborrow", cli.APIError(err))
		}
		returned++
		fmt.Fprintf(u.stdout, "%s: returned %s\n", lmFeatureName(s.Claims.Feature), licenses(s.Claims.Count))
	}
	if inUse != nil {
		return u.fail(ctx, "lmborrow", inUse)
	}
	if returned == 0 {
		return u.fail(ctx, "lmborrow", errors.New("no license of "+feature+" is borrowed on this machine"))
	}
	return nil
}

// writeBorrowed prints the output of lmborrow -status, which has one line per borrowed seat with its expiry in local
// time.
func writeBorrowed(w io.Writer, seats []*client.BorrowedSeat) {
	fmt.Fprintln(w, "lmborrow - Seatkeeper lmstat-format view")
	if len(seats) == 0 {
		fmt.Fprintln(w, "No licenses are borrowed on this machine.")
		return
	}
	fmt.Fprintf(w, "%-12s %-32s %-18s %s\n", "Vendor", "Feature", "Expiration", "Licenses")
	fmt.Fprintf(w, "%-12s %-32s %-18s %s\n", "______", "_______", "__________", "________")
	for _, s := range seats {
		fmt.Fprintf(w, "%-12s %-32s %-18s %d\n", lmVendorName(s.Claims.Vendor), lmFeatureName(s.Claims.Feature),
			strings.ToLower(s.Until().In(time.Local).Format("2-Jan-2006 15:04")), s.Claims.Count)
	}
}
