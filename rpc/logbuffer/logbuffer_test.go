package logbuffer

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestLogBufferLimitsItsReadersAndItsSize(t *testing.T) {
	logs := New(hclog.Info)
	for range Readers {
		if _, w, full := logs.Recent(hclog.Info, 0, true); full || w == nil {
			t.Fatal("refused too early")
		}
	}
	if _, _, full := logs.Recent(hclog.Info, 0, true); !full {
		t.Error("a reader beyond the limit was accepted")
	}
	if _, _, full := logs.Recent(hclog.Info, 10, false); full {
		t.Error("the limit also applies to a reader that only requests past lines")
	}
	for i := range 3 * logBytes / LogLineBytes {
		logs.Accept("test", hclog.Info, strings.Repeat("y", 2*LogLineBytes), "n", i)
	}
	lines, _, _ := logs.Recent(hclog.Info, Lines, false)
	if total := len(strings.Join(lines, "")); total > logBytes || total < logBytes/2 || len(lines[0]) > LogLineBytes {
		t.Errorf("%d lines of %d bytes are kept, the first of %d", len(lines), total, len(lines[0]))
	}
}
