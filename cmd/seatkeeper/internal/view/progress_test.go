package view_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
)

func TestProgressBarShowsTheProgressOfATransfer(t *testing.T) {
	for _, c := range []struct {
		done, total int64
		want        string
	}{
		{0, 0, "sending 0 B"},
		{20 << 20, 0, "sending 20 MiB"},
		{0, 300, "sending [                              ]   0% of 300 B"},
		{150, 300, "sending [===============               ]  50% of 300 B"},
		{64 << 10, 20 << 10, "sending [==============================] 100% of 20 KiB"}, // the file grew during the transfer
	} {
		if got := (&view.Bar{What: "sending", Done: c.done, Total: c.total}).Text(); got != c.want {
			t.Errorf("%d of %d: %q, want %q", c.done, c.total, got, c.want)
		}
	}
	var out bytes.Buffer
	b := &view.Bar{W: &out, What: "saving"}
	for range 1000 {
		_, _ = b.Write(make([]byte, 1000))
	}
	b.End()
	if n := strings.Count(out.String(), "\r"); n < 2 || n > 1+int(time.Minute/view.TransferRedraw) {
		t.Errorf("drawn %d times", n)
	}
	if _, err := (&view.Bar{}).Write([]byte("x")); err != nil {
		t.Error("Write failed on a progress bar without a terminal")
	}
}
