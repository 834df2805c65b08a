package scheduler

import (
	"context"
	"fmt"
	"io"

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
	text, err := io.ReadAll(io.LimitReader(c.app.Stdin, maxBookingList+1))
	if len(text) > maxBookingList {
		return nil, fmt.Errorf("the list of bookings is larger than %d MiB", maxBookingList>>20)
	}
	return splitAny(plaintext.Unicode(text), "\r\n"), err
}

func (custom) pending(context.Context, string) ([]owner, error) { return nil, nil }

func (custom) hosts(context.Context) ([]host, error) { return nil, nil }
