package licenses

import (
	"context"
	"errors"
	"fmt"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// licenseFile is an argument of "license apply". Its license is not verified, and is empty if the file is invalid.
type licenseFile struct {
	name    string
	data    []byte
	license lease.License
}

func (f *licenseFile) key() [3]string {
	return [3]string{f.license.Tenant, f.license.Vendor, f.license.ID}
}

// applyLicenses applies each file that no other one replaces, unless the cluster becomes unreachable.
func applyLicenses(ctx context.Context, a *cli.App, names []string, o *applyOptions) error {
	files, err := readNewest(a, names)
	if err != nil {
		return err
	}
	if len(names) == 1 {
		return applyLicense(ctx, a, names[0], files[0].data, o)
	}

	var failures []error
	for _, f := range files {
		a.BeginDocument()
		if err := applyLicense(ctx, a, f.name, f.data, o); err != nil {
			failures = append(failures, fmt.Errorf("%s was not applied: %w", f.name, err))
			if cli.IsUnreachable(err) || ctx.Err() != nil {
				break
			}
		}
	}
	return errors.Join(failures...)
}

// readNewest reads license files, and leaves out each one that a newer file with the same ID replaces. Applying both would
// reduce the seats for a moment, or permanently if the older one came last.
func readNewest(a *cli.App, names []string) (kept []*licenseFile, err error) {
	var all []*licenseFile
	newest := map[[3]string]*licenseFile{}
	for _, name := range names {
		f := &licenseFile{name: name}
		if f.data, err = a.ReadFile(name, cli.MaxLicenseInput); err != nil {
			return nil, err
		}
		f.license, _, _ = license.Inspect(f.data) // applying the file reports any error
		all = append(all, f)
		if other := newest[f.key()]; other == nil || f.license.Issued > other.license.Issued {
			newest[f.key()] = f
		}
	}

	for _, f := range all {
		switch other := newest[f.key()]; {
		case f == other || f.license.ID == "" || f.license.SameDocument(&other.license):
			kept = append(kept, f)
		case f.license.Issued == other.license.Issued:
			return nil, cli.Usagef("%s and %s are different files of license %s with the same issue date: leave one out; nothing changed", other.name, f.name, f.license.ID)
		default:
			fmt.Fprintf(a.Stderr, "%s is skipped, because %s is a newer file of license %s\n", f.name, other.name, f.license.ID)
		}
	}
	return kept, nil
}
