package license

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A machine license has "machine" lines in its header. A program reads such a file itself, without a server.

const (
	// MaxMachines limits the machines that one license names.
	MaxMachines = 4
	// MaxMachineSeats limits the seats of a feature in a machine license, because each seat is a lock file.
	MaxMachineSeats = 64

	// machineKey has no termPrefix, so that earlier servers and SDKs refuse the file instead of serving floating seats.
	machineKey         = "machine"
	machinePrefix      = "machine-"
	machineDigestBytes = 16
	// machineCodeLen is the length of the prefix, the digest and the checksum in Base64.
	machineCodeLen = len(machinePrefix) + 27
)

// machineEntryKeys are the keys that an entry of a machine license may have. Only a server can enforce the others.
var machineEntryKeys = []string{"feature", "package", "component", "version", "count", "start", "expiry", "serial",
	"tz", "grace", endAtExpiryKey, "variant", attributeKey}

// MachineCode returns the code by which a vendor's licenses name a machine. The code does not reveal the machine ID,
// and two vendors cannot tell that their codes belong to the same machine.
func MachineCode(machineID, vendor string) string {
	mac := hmac.New(sha256.New, []byte(strings.ToLower(strings.TrimSpace(machineID))))
	mac.Write([]byte(vendor))
	return formatMachineCode(mac.Sum(nil)[:machineDigestBytes], vendor)
}

// formatMachineCode appends a checksum that also covers the vendor, so that a code for another vendor is noticed like
// a typing error.
func formatMachineCode(digest []byte, vendor string) string {
	checksum := crc32.ChecksumIEEE(slices.Concat(digest, []byte(vendor)))
	return machinePrefix + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(bytes.Clone(digest), checksum))
}

func checkMachineCode(code, vendor string) error {
	raw, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(code, machinePrefix))
	if err != nil || len(raw) < machineDigestBytes || formatMachineCode(raw[:machineDigestBytes], vendor) != code {
		return fmt.Errorf("the machine code %.40q is mistyped, or was not made for vendor %s: ask the customer to copy it again", code, vendor)
	}
	return nil
}

func addMachine(l *lease.License, code string) error {
	switch {
	case slices.Contains(l.Machines, code):
		return fmt.Errorf("%.40q appears twice: remove one", code)
	case len(l.Machines) == MaxMachines:
		return fmt.Errorf("a license can name at most %d machines: sign another license for the others", MaxMachines)
	}
	l.Machines = append(l.Machines, code)
	return nil
}

// checkMachineHeader validates the complete header of a machine license.
func checkMachineHeader(l *lease.License) error {
	for _, code := range l.Machines {
		if err := checkMachineCode(code, l.Vendor); err != nil {
			return failAt(BadSyntax, 1, 1, "%v", err)
		}
	}
	switch {
	case l.Cluster != "":
		return failAt(BadSyntax, 1, 1, "a machine license cannot be bound to a cluster: write \"cluster: %s\"", anyCluster)
	case l.Final, l.Revoked:
		return failAt(BadSyntax, 1, 1, "a machine license cannot be %s or %s, because only a server can refuse an earlier file: remove that line", finalKey, revokedKey)
	}
	return nil
}

// checkMachineTerm validates one line in an entry of a machine license.
func checkMachineTerm(p pair) error {
	switch {
	case p.key == "suite":
		return failAt(BadSyntax, p.line, 1, "a machine license cannot have a suite: use \"package\", which gives seats of every component")
	case !slices.Contains(machineEntryKeys, p.key):
		return failAt(BadSyntax, p.line, 1, "a machine license cannot have %q, because that needs a server: remove the line", p.key)
	}
	return nil
}

// checkMachineSeats validates the counts of the entry that begins at a line.
func checkMachineSeats(e *lease.Entitlement, line int) error {
	seats := e.Count
	for _, c := range e.Package.Components {
		seats = max(seats, e.Count*c.Count)
	}
	if seats > MaxMachineSeats {
		return failAt(BadSyntax, line, 1, "%.40q gives %d seats, but the limit in a machine license is %d: lower the count, or use %q",
			e.Feature, seats, MaxMachineSeats, uncountedWord)
	}
	return nil
}

// CheckFloating returns an error with the code MachineOnly for a machine license, which no cluster may install.
func CheckFloating(l lease.License) error {
	if len(l.Machines) == 0 {
		return nil
	}
	return failf(MachineOnly, "license %s is a machine license, which a server cannot install: copy the file to the licensed machine, into the directory where the program of %s looks for licenses",
		l.ID, l.Vendor)
}

// CheckMachine is like Check, for a machine license on the machine that has the given code. The error code is
// WrongMachine, NotStarted or Expired.
func CheckMachine(l lease.License, code string, now lease.Date) error {
	if !slices.Contains(l.Machines, code) {
		return failf(WrongMachine, "license %s is for another machine, and this machine's code is %s: send the code to %s to get a license for it", l.ID, code, l.Vendor)
	}
	return checkDates(l, now)
}
