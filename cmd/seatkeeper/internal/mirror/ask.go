package mirror

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/rpc/mirror/report"
)

// ask runs the command that lists the foreign server's holders. It does not get the mirror's token.
func ask(ctx context.Context, c *config.Mirror) ([]byte, error) {
	cmd := exec.CommandContext(ctx, c.Command[0], c.Command[1:]...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SEATKEEPER_TOKEN") })
	out, complaint := &head{limit: report.MaxBytes + 1}, &head{limit: 160}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, complaint, 5*time.Second
	endWithChildren(cmd)
	err := cmd.Run()
	exit, _ := errors.AsType[*exec.ExitError](err)
	switch {
	case len(out.data) > report.MaxBytes:
		return nil, fmt.Errorf("%s prints more than %d MiB: let it list fewer features", c.Command[0], report.MaxBytes>>20)
	case err == nil:
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%s did not end in time", c.Command[0])
	case exit != nil && exit.Exited() && len(out.data) > 0 && report.Format(c.Format) != report.List:
		// One server of several may be down. The headers make what is printed safe to use.
	default:
		return nil, errors.New(strings.TrimSuffix(fmt.Sprintf("%s: %v: %s", c.Command[0], err, cli.Printable(cli.OneLine(string(complaint.data)))), ": "))
	}
	return out.data, nil
}

// head keeps the beginning of what is written to it.
type head struct {
	data  []byte
	limit int
}

func (h *head) Write(p []byte) (int, error) {
	h.data = append(h.data, p[:min(len(p), h.limit-len(h.data))]...)
	return len(p), nil
}
