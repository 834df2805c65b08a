package backupfile

import (
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// FuzzBackup checks that a backup is accepted only with its correct checksum. A backup that can be decoded must also pass the
// quick check, with the same description, however it is split into reads. An error must be a single line.
func FuzzBackup(f *testing.F) {
	released, err := filepath.Glob("../../cmd/seatkeeper/e2e/testdata/released/*/backup.snap")
	if len(released) == 0 {
		f.Fatal("no released backups:", err)
	}
	for _, name := range released {
		file, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		body := file[:len(file)-sha256.Size]
		if _, err := Check(bytes.NewReader(withChecksum(body)), true); err != nil {
			f.Fatal(name, err) // a rejected seed would test nothing
		}
		f.Add(body)
		f.Add(body[:len(body)/2])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		file := withChecksum(body)
		decoded, err := Check(bytes.NewReader(file), true)
		if err != nil {
			if strings.ContainsAny(err.Error(), "\r\n") {
				t.Errorf("%q is not one line", err)
			}
			return
		}
		if decoded.Sum != sha256.Sum256(body) {
			t.Errorf("the reported checksum is %x", decoded.Sum)
		}
		quick, err := Check(iotest.OneByteReader(bytes.NewReader(file)), false)
		if err != nil || !reflect.DeepEqual(quick, decoded) {
			t.Errorf("the quick check differs: %v\n%+v\n%+v", err, quick, decoded)
		}
		wrongSum := slices.Clone(file)
		wrongSum[len(body)] ^= 1
		for name, bad := range map[string][]byte{"a wrong checksum": wrongSum, "a missing byte": file[:len(file)-1], "an added byte": append(file, 0)} {
			if _, err := Check(bytes.NewReader(bad), false); err == nil {
				t.Errorf("a backup with %s was accepted", name)
			}
		}
	})
}

func withChecksum(body []byte) []byte {
	sum := sha256.Sum256(body)
	return slices.Concat(body, sum[:])
}
