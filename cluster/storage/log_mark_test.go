package storage

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func TestLastLogIndexIsSavedToAFileWithOrWithoutMmap(t *testing.T) {
	path := filepath.Join(t.TempDir(), markFile)
	file, err := os.Create(path)
	must(t, err)
	f := &marks{file: file}
	defer f.Close()
	seq := uint64(0)
	write := func(times int) {
		t.Helper()
		for range times {
			seq++
			f.write(mark{seq: seq, last: 10 * seq})
			if m, err := readMark(path); err != nil || m.seq != seq || m.last != 10*seq {
				t.Fatalf("mark %d is read as %+v, error %v", seq, m, err)
			}
		}
	}
	write(5)
	if mapped := f.mem != nil; mapped != (runtime.GOOS != "windows") {
		t.Fatalf("mapped: %v", mapped)
	}
	if f.mem == nil {
		return
	}
	// Writing to a mapping beyond the end of its file causes a memory fault, just as it does if the file system is full.
	must(t, file.Truncate(0))
	write(3)
	if f.mem != nil {
		t.Error("the memory mapping is still used after a fault")
	}
}
