package admin

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// countedFile is a file that updates a progress bar as it is read.
type countedFile struct {
	*os.File
	bar   *Bar
	start int64 // the progress before this file
}

func (c *countedFile) Read(p []byte) (int, error) {
	n, err := c.File.Read(p)
	_, _ = c.bar.Write(p[:n])
	return n, err
}

func (c *countedFile) Seek(offset int64, whence int) (int64, error) {
	c.bar.Done = c.start
	return c.File.Seek(offset, whence)
}

// TransferRedraw is the minimum interval between redraws of a progress bar.
const TransferRedraw = 100 * time.Millisecond

// Bar is a progress bar for a transfer. The bar is drawn only if stderr is a terminal.
type Bar struct {
	W           io.Writer // nil if there is no terminal
	What        string
	Done, Total int64 // in bytes; Total is 0 if the size is unknown
	drawn       time.Time
}

func newBar(a *cli.App, what string, total int64) *Bar {
	b := &Bar{What: what, Total: total}
	if cli.IsTerminal(a.Stderr) {
		b.W = a.Stderr
	}
	return b
}

func (b *Bar) Write(p []byte) (int, error) {
	b.set(b.Done+int64(len(p)), b.Total)
	return len(p), nil
}

func (b *Bar) set(done, total int64) {
	b.Done, b.Total = done, total
	if b.W != nil && time.Since(b.drawn) >= TransferRedraw {
		b.drawn = time.Now()
		fmt.Fprintf(b.W, "\r\x1b[K%s", b.Text())
	}
}

func (b *Bar) Text() string {
	if b.Total == 0 {
		return fmt.Sprintf("%s %s", b.What, byteCount(b.Done))
	}
	const width = 30
	full := int(min(b.Done, b.Total) * width / b.Total)
	return fmt.Sprintf("%s [%s%s] %3d%% of %s", b.What, strings.Repeat("=", full), strings.Repeat(" ", width-full), min(b.Done, b.Total)*100/b.Total, byteCount(b.Total))
}

// End erases the bar, so that the result can be printed in its place.
func (b *Bar) End() {
	if b.W != nil {
		fmt.Fprint(b.W, "\r\x1b[K")
	}
}
