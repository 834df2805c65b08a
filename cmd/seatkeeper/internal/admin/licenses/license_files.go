package licenses

import (
	"context"
	"errors"
	"fmt"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// applyLicenses applies each file, unless the cluster becomes unreachable.
func applyLicenses(ctx context.Context, a *cli.App, names []string, o *applyOptions) error {
	files, err := readLicenses(a, names)
	if err != nil {
		return err
	}
	if len(names) == 1 {
		return applyLicense(ctx, a, names[0], files[0], o)
	}

	var failures []error
	for i, name := range names {
		a.BeginDocument()
		if err := applyLicense(ctx, a, name, files[i], o); err != nil {
			failures = append(failures, fmt.Errorf("%s was not applied: %w", name, err))
			if cli.IsUnreachable(err) || ctx.Err() != nil {
				break
			}
		}
	}
	return errors.Join(failures...)
}

// readLicenses refuses two different files of one license, because the older one could replace its renewal.
func readLicenses(a *cli.App, names []string) (files [][]byte, err error) {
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
		files = append(files, file)

		l, _, err := license.Inspect(file)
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
