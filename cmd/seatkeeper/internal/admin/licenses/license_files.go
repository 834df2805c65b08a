package licenses

import (
	"context"
	"errors"
	"fmt"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// licenseFile is a file that "license apply" has read. It may have been a pipe, so it cannot be read again.
type licenseFile struct {
	name string
	data []byte
	// tooLarge replaces the data of a file that cannot be a license, so that only one such file is in memory at a time.
	tooLarge error
}

func (f licenseFile) apply(ctx context.Context, a *cli.App, o *applyOptions) error {
	if f.tooLarge != nil {
		return cli.Exitf(cli.ExitError1, "%s: %w", f.name, f.tooLarge)
	}
	return applyLicense(ctx, a, f.name, f.data, o)
}

// applyLicenses applies each file, unless the cluster becomes unreachable.
func applyLicenses(ctx context.Context, a *cli.App, names []string, o *applyOptions) error {
	files, err := readLicenses(a, names)
	if err != nil {
		return err
	}
	if len(names) == 1 {
		return files[0].apply(ctx, a, o)
	}

	var failures []error
	for _, file := range files {
		a.BeginDocument()
		if err := file.apply(ctx, a, o); err != nil {
			failures = append(failures, fmt.Errorf("%s was not applied: %w", file.name, err))
			if cli.IsUnreachable(err) || ctx.Err() != nil {
				break
			}
		}
	}
	return errors.Join(failures...)
}

// readLicenses refuses two different files of one license, because the older one could replace its renewal.
func readLicenses(a *cli.App, names []string) (files []licenseFile, err error) {
	type named struct {
		name    string
		license lease.License
	}
	seen := map[[3]string]*named{}
	for _, name := range names {
		file, err := a.ReadFile(name, cli.MaxLicenseInput)
		if err != nil {
			return nil, err
		}

		l, _, err := license.Inspect(file)
		if license.CodeOf(err) == license.TooLarge {
			files = append(files, licenseFile{name: name, tooLarge: err})
			continue
		}
		files = append(files, licenseFile{name: name, data: file})
		if err != nil { // applying the file reports the error
			continue
		}
		key := [3]string{l.Tenant, l.Vendor, l.ID}
		if other := seen[key]; other != nil && !l.SameDocument(&other.license) {
			return nil, cli.Usagef("%s and %s are different files of license %s: keep only the one that should be installed; nothing changed", other.name, name, l.ID)
		}
		seen[key] = &named{name, l}
	}
	return files, nil
}
