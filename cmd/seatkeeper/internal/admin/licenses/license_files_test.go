package licenses

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func TestLargeWrongFilesDoNotStayInMemory(t *testing.T) {
	const size = 4 << 20
	name := filepath.Join(t.TempDir(), "video.lic")
	if err := os.WriteFile(name, make([]byte, size), 0o600); err != nil {
		t.Fatal(err)
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}

	before := heap()
	files, err := readLicenses(&cli.App{}, slices.Repeat([]string{name}, 20))
	if kept := heap() - before; err != nil || len(files) != 20 || kept > 2*size {
		t.Errorf("%d files keep %d bytes (%v)", len(files), kept, err)
	}
	runtime.KeepAlive(files)
}
