package server

import (
	"runtime/debug"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

func TestDefaultConnectionLimitDependsOnMemoryAndOpenFileLimit(t *testing.T) {
	for _, c := range []struct {
		memory, files uint64
		least, most   int
		source        string
	}{
		{128 << 20, 524288, 1000, 1000, "memory"},
		{1 << 30, 524288, 10_000, 11_000, "memory"},
		{4 << 30, 0, 59_000, 60_000, "memory"},
		{8 << 30, 524288, 123_000, 124_000, "memory"},
		{8 << 30, 65536, 65036, 65036, "open file limit"},
		{8 << 30, 256, 128, 128, "open file limit"},
		{unknownMemory, 524288, 10_000, 10_000, "default"},
	} {
		limit, source := defaultConnections(c.memory, c.files)
		if limit < c.least || limit > c.most || source != c.source {
			t.Errorf("%d bytes and %d files: %d connections by %s, want %d to %d by %s", c.memory, c.files, limit, source, c.least, c.most, c.source)
		}
	}
}

func TestConnectionLimitIsLoggedWithTheSettingOrResourceThatDeterminesIt(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(300 << 20))
	var out strings.Builder
	log := NewLogger(config.Default().Log, &out)
	if limit := connectionLimit(config.Default().Limits.Connections, log); limit != 1000 || !strings.Contains(out.String(), "connections=1000 set_by=memory") {
		t.Errorf("with little memory, the limit is %d, and the log has %q", limit, out.String())
	}
	log = NewLogger(config.Default().Log, &out)
	if limit := connectionLimit(70_000, log); limit != 70_000 || !strings.Contains(out.String(), "connections=70000 set_by=limits.connections") {
		t.Errorf("with a configured value, the limit is %d, and the log has %q", limit, out.String())
	}
	if warnings := strings.Count(out.String(), "higher than this node can hold"); warnings != 1 {
		t.Errorf("%d warnings, want one for the configured value: %s", warnings, out.String())
	}
}

func TestDefaultPipelinesFitIntoTheMemory(t *testing.T) {
	for memory, want := range map[uint64]int{256 << 20: 64, 1 << 30: 93, 8 << 30: 748, 24 << 30: 2048, unknownMemory: 2048} {
		if got := defaultPipelines(memory); got != want {
			t.Errorf("%d MiB: %d pipelines, want %d", memory>>20, got, want)
		}
	}
}
