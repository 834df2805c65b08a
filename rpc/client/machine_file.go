package client

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/machine"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
)

// This file reads the machine licenses in Config.LicensePath, and explains why a checkout cannot use them.

const (
	// maxLicenseFiles limits the files that are read from a directory, because a running program rereads them.
	maxLicenseFiles = 256
	// maxLicenseFileBytes allows for the largest license in UTF-16.
	maxLicenseFileBytes = 4 * license.MaxFileBytes
	// maxMisfits limits the reasons that one error lists.
	maxMisfits = 10
)

// MachineCode returns the code that a vendor needs to sign a license for this machine. The code differs for each vendor. It
// fails if the system has no machine ID, as in many containers.
func MachineCode(vendor string) (string, error) { return machine.Code(vendor) }

// machineLine is an entry of a machine license, or a component of one of its packages.
type machineLine struct {
	lease.Entitlement
	file *lease.License
	name string // of the file
}

// readLines returns the lines of the requested feature in the genuine licenses for this machine. If a file was not deleted but
// cannot be read or verified, its last good content counts, so that trouble with a file costs a running program no seat.
func (m *machineSeat) readLines(unfit *misfits) (lines []machineLine) {
	cfg := &m.c.cfg
	paths, err := licenseFiles(cfg.LicensePath, unfit)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		unfit.add(lease.NoFeature, "%v", err)
	}
	if err != nil && !disk.Deleted(cfg.LicensePath, err) {
		paths = slices.Collect(maps.Keys(m.files))
	}
	known := m.files
	m.files = map[string]*lease.License{}
	for _, path := range paths {
		if file := cmp.Or(readLicense(path, cfg.VendorKeys, unfit), known[path]); file != nil {
			m.files[path] = file
			offered := slices.DeleteFunc(file.Lines(), func(e lease.Entitlement) bool { return e.Feature != m.item.Feature })
			lines = append(lines, cfg.machine.linesOf(file, filepath.Base(path), offered, unfit)...)
		}
	}
	return lines
}

// readLicense returns nil if a file is not a genuine license.
func readLicense(path string, keys []string, unfit *misfits) *lease.License {
	data, err := disk.Read(path, maxLicenseFileBytes)
	if err != nil {
		unfit.add(lease.NoFeature, "%v", err)
		return nil
	}
	file, err := license.Verify(data, keys)
	if license.CodeOf(err) == license.UntrustedKey {
		err = errors.New("it is not signed with this program's vendor key")
	}
	if err != nil {
		unfit.add(NotGenuine, "%s: %v", filepath.Base(path), err)
		return nil
	}
	return &file
}

// linesOf returns the offered lines of a license if it is for this machine.
func (t thisMachine) linesOf(file *lease.License, name string, offered []lease.Entitlement, unfit *misfits) (lines []machineLine) {
	code, noCode := t.code(file.Vendor)
	switch {
	case len(file.Machines) == 0:
		unfit.add(lease.NoFeature, "%s must be installed on a license server", name)
	case len(offered) == 0:
		unfit.add(lease.NoFeature, "%s does not include this feature", name)
	case noCode != nil: // the end of the message has the reason
		unfit.add(NotGenuine, "%s cannot be matched with this machine", name)
	case !slices.Contains(file.Machines, code):
		unfit.add(NotGenuine, "%s is for another machine", name)
	default:
		for _, e := range offered {
			lines = append(lines, machineLine{e, file, name})
		}
	}
	return lines
}

// licenseFiles returns the path itself, or the license files in it if it is a directory.
func licenseFiles(path string, unfit *misfits) (files []string, err error) {
	info, err := os.Stat(path)
	if err == nil && !info.IsDir() {
		return []string{path}, nil
	}
	var entries []fs.DirEntry
	if err == nil {
		entries, err = os.ReadDir(path)
	}
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if strings.EqualFold(filepath.Ext(entry.Name()), ".lic") {
			files = append(files, filepath.Join(path, entry.Name()))
		} else if strings.Contains(strings.ToLower(entry.Name()), ".lic") {
			unfit.add(lease.NoFeature, "%s is ignored, because its name does not end in .lic", entry.Name())
		}
	}
	if len(files) > maxLicenseFiles {
		unfit.add(lease.Invalid, "only the first %d of %d license files are read, so remove old ones", maxLicenseFiles, len(files))
		return files[:maxLicenseFiles], nil
	}
	return files, nil
}

// misfits lists why files or their lines cannot serve a checkout.
type misfits []*Error

// misfitOrder lists the most informative reason first. It agrees with the order in which a cluster chooses a reason.
var misfitOrder = []lease.Reason{lease.NoSeats, lease.Invalid, lease.TooManyRequested, lease.NotStarted, lease.LicenseExpired, lease.BadVersion,
	NotGenuine, lease.NoFeature}

func (m *misfits) add(reason lease.Reason, format string, args ...any) *Error {
	e := &Error{Reason: reason, Message: fmt.Sprintf(format, args...), Final: reason != lease.NoSeats && reason != lease.NotStarted}
	*m = append(*m, e)
	return e
}

// refusal combines the reasons into one error.
func (m misfits) refusal() *Error {
	if len(m) == 0 {
		m.add(lease.NoFeature, "no file there has a name that ends in .lic")
	}
	slices.SortStableFunc(m, func(x, y *Error) int {
		return cmp.Compare(slices.Index(misfitOrder, x.Reason), slices.Index(misfitOrder, y.Reason))
	})
	var reasons []string
	for _, e := range m[:min(len(m), maxMisfits)] {
		reasons = append(reasons, e.Message)
	}
	if len(m) > maxMisfits {
		reasons = append(reasons, fmt.Sprintf("%d more do not fit", len(m)-maxMisfits))
	}
	e := *m[0]
	e.Message = strings.Join(slices.Compact(reasons), "; ")
	return &e
}

// withMachineRefusal extends the cluster's error with the reason why no machine license could be used, and with the
// machine's code. If no cluster is configured, the result has the reason of the refusal, which may be nil.
func (c *Client) withMachineRefusal(err error, refusal *Error) error {
	e, ok := err.(*Error)
	if !ok || refusal == nil || e.Reason == Closed {
		return err
	}
	var ignored misfits
	files, trouble := licenseFiles(c.cfg.LicensePath, &ignored)
	noLicenses := errors.Is(trouble, fs.ErrNotExist) || trouble == nil && len(files)+len(ignored) == 0
	if e.Reason == lease.NoSeats && noLicenses {
		return err // this site uses floating seats
	}
	both := *e
	both.Message += "; " + refusal.Message
	if c.noCluster != nil && e.Reason == Unreachable {
		both = *refusal
		both.Message += "; " + e.Message
	}
	vendors := slices.Compact(slices.Sorted(slices.Values(c.cfg.vendors())))
	for _, vendor := range vendors {
		code, err := c.cfg.machine.code(vendor)
		if err != nil {
			both.Message += "; " + err.Error()
			break
		}
		both.Message += "; this machine's code is " + code
		if len(vendors) > 1 {
			both.Message += " for " + vendor
		}
	}
	return &both
}
