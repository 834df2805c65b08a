package top_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/top"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Log lines and the findings of "seatkeeper doctor" quote untrusted input. Control sequences in that input must not reach the
// terminal.
func TestTerminalEscapeSequencesInLogLinesAndDiagnosticsAreNeutralized(t *testing.T) {
	const line = "took a call: name=\x1b[2J\x1b]0;owned\x07\u202eann\n\tstack: here"
	for format, want := range map[string]string{"table": "\n    stack: here\n", "json": `{"line":"took a call`} {
		var out bytes.Buffer
		a := &cli.App{Stdout: &out, Cfg: &config.Loaded{}}
		a.Cfg.Client.Format = format
		if err := top.PrintLogLine(a, &pb.MonitorResponse{Line: line}); err != nil {
			t.Fatal(err)
		}
		if text := out.String(); strings.ContainsAny(text, "\x1b\x07") || format == "table" && strings.Contains(text, "\u202e") || !strings.Contains(text, want) {
			t.Errorf("%s prints %q", format, text)
		}
	}
	var f doctor.Findings
	f.Fail("tls/name", "\x1b[2J", "it names \x1b[2J\r\nexample.com", "look")
	if x := f.List[0]; strings.ContainsAny(x.What, "\x1b\r\n") || !strings.Contains(x.What, "example.com") {
		t.Errorf("doctor says %q", x.What)
	}
}
