//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// Test licenses use a short lease TTL and grace period, so that a test does not wait minutes for a missed heartbeat.
const (
	shortTTL       = 3 * time.Second
	shortGrace     = 3 * time.Second
	shortHeartbeat = shortTTL / lease.HeartbeatFraction
)

func formatProfile(p lease.Profile) string {
	return fmt.Sprintf("lifespan %dms grace %dms", p.Lifespan.Milliseconds(), p.Grace.Milliseconds())
}

var shortProfile = lease.Profile{Lifespan: shortTTL, Grace: shortGrace}

// longGraceProfile has the same heartbeat interval as shortProfile. Its grace period is long enough for a busy machine
// to reconnect or to start a process.
var longGraceProfile = lease.Profile{Lifespan: shortTTL, Grace: time.Minute}

var longTTLProfile = lease.Profile{Lifespan: 10 * time.Minute, Grace: 10 * time.Minute}

// sampleFeature returns a feature for the license of a test cluster.
func sampleFeature(name string, count int, p lease.Profile) dev.SampleFeature {
	return dev.SampleFeature{Name: name, Version: "1.0", Count: count, Profile: formatProfile(p)}
}

// unsharedFeature returns a feature whose seats are never shared between sessions, so that any extra lease shows up in
// the number of seats in use.
func unsharedFeature(name string, count int, p lease.Profile) dev.SampleFeature {
	f := sampleFeature(name, count, p)
	f.Profile += "\nshare: none"
	return f
}

// borrowableFeature returns a feature with ten seats, which may be borrowed for a year.
func borrowableFeature(name string) dev.SampleFeature {
	f := unsharedFeature(name, 10, longGraceProfile)
	f.Borrow = "8784h"
	return f
}

// briefSeat is a single seat of the feature "cad" that expires three seconds after its last heartbeat.
var briefSeat = sampleFeature("cad", 1, lease.Profile{Lifespan: 2 * time.Second, Grace: time.Second})

// unsharedEntry returns a license entry for a feature that never expires and whose seats are not shared.
func unsharedEntry(feature string, count int, lines ...string) string {
	return fmt.Sprintf("feature: %s\nversion: 1\ncount: %d\nexpiry: never\nserial: %[1]s\nshare: none\n%[3]s\n", feature, count, strings.Join(lines, "\n"))
}

type keyPair struct{ signerFile, public string }

func newKeyPair(t *testing.T, vendor string) keyPair {
	signer, public, err := license.GenerateKey(vendor)
	if err != nil {
		t.Fatal(err)
	}
	return keyPair{writeTempFile(t, "signer.key", signer), public}
}

// signLicense writes a license with these features from the cluster's vendor to Vendor.LicenseFile, and returns that path.
func (s *testCluster) signLicense(t testing.TB, features ...dev.SampleFeature) string {
	t.Helper()
	document := dev.SampleLicense("sample-1", s.Vendor.Name, features, time.Now().AddDate(0, 0, -1))
	signed, err := license.Sign(document, string(readAll(t, s.Vendor.SignerFile)))
	if err == nil {
		err = os.WriteFile(s.Vendor.LicenseFile, signed, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s.Vendor.LicenseFile
}

// installLicense signs and applies the cluster's first license.
func (s *testCluster) installLicense(t testing.TB, features ...dev.SampleFeature) {
	t.Helper()
	args := []string{"license", "apply", s.signLicense(t, features...)}
	if s.options.kind == kindInit { // clusters that are not set up by "seatkeeper init" have the vendor's key in their configs
		args = append(args, "--trust", s.Vendor.VerifierKey)
	}
	s.mustSucceed(t, args...)
}

// signFeatures signs a license from the sample vendor with the given feature entries, and returns the file's path.
func (s *testCluster) signFeatures(t *testing.T, id, features string) string {
	t.Helper()
	document := filepath.Join(t.TempDir(), id+".txt")
	head := "seatkeeper-license/1\nlicense: " + id + "\nvendor: " + s.Vendor.Name + "\ntenant: default\ncluster: any\nissued: 2026-01-01\n\n"
	if err := os.WriteFile(document, []byte(head+features), 0o600); err != nil {
		t.Fatal(err)
	}
	return s.signDocument(t, document)
}

func (s *testCluster) signDocument(t *testing.T, document string) string {
	t.Helper()
	file := document + ".lic"
	if code, _, stderr := s.cli(t, "license", "sign", document, "--key", s.Vendor.SignerFile, "--out", file); code != 0 {
		t.Fatalf("sign: %s", stderr)
	}
	return file
}

func (s *testCluster) applyLicenseFile(t *testing.T, args ...string) {
	t.Helper()
	if code, _, stderr := s.cli(t, append([]string{"license", "apply"}, args...)...); code != 0 {
		t.Fatalf("apply %v: %s", args, stderr)
	}
}

// applyLicense signs and installs a license with the given entries.
func (s *testCluster) applyLicense(t *testing.T, id, blocks string) {
	t.Helper()
	key, err := os.ReadFile(s.Vendor.SignerFile)
	if err != nil {
		t.Fatal(err)
	}
	doc := fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: default\ncluster: any\nissued: %s\n\n%s", id, s.Vendor.Name, time.Now().AddDate(0, 0, -1).UTC().Format(time.DateOnly), blocks)
	signed, err := license.Sign([]byte(doc), string(key))
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), id+".lic")
	if err := os.WriteFile(file, signed, 0o600); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := s.cli(t, "license", "apply", file); code != cli.ExitOK {
		t.Fatalf("license apply: %d, %s", code, stderr)
	}
}
