//go:build linux || darwin

package client_test

import (
	"path/filepath"
	"syscall"
	"testing"
)

func TestFIFODoesNotHideAMachineLicense(t *testing.T) {
	onWorkstation(t, func(t *testing.T, w *workstation) {
		w.must(syscall.Mkfifo(filepath.Join(w.licenses, "a.lic"), 0o600))
		w.save("b.lic", w.sign("bought"))
		w.wantLicense(w.start(), "bought")
	})
}
