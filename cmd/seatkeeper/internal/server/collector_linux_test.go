package server

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"
)

func residentBytes(t *testing.T) int {
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	var total, resident int
	if _, err := fmt.Sscan(string(statm), &total, &resident); err != nil {
		t.Fatal(err)
	}
	return resident * os.Getpagesize()
}

// The test runs in a new process, whose heap is as small as that of a starting node.
func TestGCBallastAddsNoResidentMemoryEvenIfTheHeapWasUsedBefore(t *testing.T) {
	if os.Getenv("BALLAST_TEST") == "" {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = []string{"BALLAST_TEST=1"}
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	runtime.KeepAlive(bytes.Repeat([]byte{1}, 8<<20))
	runtime.GC()
	before := residentBytes(t)
	defer runtime.KeepAlive(tuneCollector())
	if grown := residentBytes(t) - before; grown > ballastBytes/2 {
		t.Errorf("the ballast added %d MiB of resident memory", grown>>20)
	}
}
