package view

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// CountedFile is a file that updates a progress bar as it is read.
type CountedFile struct {
	*os.File
	Bar   *Bar
	Start int64 // the progress before this file
}

func (c *CountedFile) Read(p []byte) (int, error) {
	n, err := c.File.Read(p)
	_, _ = c.Bar.Write(p[:n])
	return n, err
}

func (c *CountedFile) Seek(offset int64, whence int) (int64, error) {
	c.Bar.Done = c.Start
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

// NewBar returns a progress bar for a transfer of total bytes.
func NewBar(a *cli.App, what string, total int64) *Bar {
	b := &Bar{What: what, Total: total}
	if cli.IsTerminal(a.Stderr) {
		b.W = a.Stderr
	}
	return b
}

func (b *Bar) Write(p []byte) (int, error) {
	b.Set(b.Done+int64(len(p)), b.Total)
	return len(p), nil
}

func (b *Bar) Set(done, total int64) {
	b.Done, b.Total = done, total
	if b.W != nil && time.Since(b.drawn) >= TransferRedraw {
		b.drawn = time.Now()
		fmt.Fprintf(b.W, "\r\x1b[K%s", b.Text())
	}
}

func (b *Bar) Text() string {
	if b.Total == 0 {
		return fmt.Sprintf("%s %s", b.What, humanize.IBytes(uint64(b.Done)))
	}
	const width = 30
	full := int(min(b.Done, b.Total) * width / b.Total)
	return fmt.Sprintf("%s [%s%s] %3d%% of %s", b.What, strings.Repeat("=", full), strings.Repeat(" ", width-full), min(b.Done, b.Total)*100/b.Total, humanize.IBytes(uint64(b.Total)))
}

// End erases the bar, so that the result can be printed in its place.
func (b *Bar) End() {
	if b.W != nil {
		fmt.Fprint(b.W, "\r\x1b[K")
	}
}
