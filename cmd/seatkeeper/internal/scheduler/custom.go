package scheduler

import (
	"context"
	"fmt"

	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// maxBookingList limits the standard input of "extend custom". It is enough for a million jobs.
const maxBookingList = 64 << 20

// custom serves a site's own scripts, which pass the job as arguments.
type custom struct{ *site }

func (custom) booking(args []string) string { return args[0] }

func (c custom) starting(_ context.Context, args []string) (*job, error) {
	d := demand{}
	err := d.addList(splitAny(args[2], ", \t\n"), c.resources.names(), 1)
	return &job{owner: owner{user: args[1]}, request: request{d}}, err
}

func (custom) report(context.Context, []string, *refusal) error { return nil }

func (c custom) active(context.Context) ([]string, error) {
	text, err := fileio.ReadAtMost(c.app.Stdin, maxBookingList)
	if err != nil {
		return nil, fmt.Errorf("the list of bookings: %w", err)
	}
	return splitAny(plaintext.Unicode(text), "\r\n"), nil
}

func (custom) pending(context.Context, string) ([]owner, error) { return nil, nil }

func (custom) hosts(context.Context) ([]host, error) { return nil, nil }
