package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// anyVersion is a license version high enough for any request. The mirror cannot enforce versions, because lmstat does
// not list the versions of an unused feature. The third-party server still enforces them.
const anyVersion = "9999.0"

func (m *Mirror) licenceID() string { return "mirror-" + m.cfg.Name }

// document builds the text of the mirror's license. The license does not allow sharing seats, because the third-party
// server may count each process separately.
func document(id, vendor, tenant string, counts map[string]int) []byte {
	l := lease.Licence{ID: id, Vendor: vendor, Tenant: tenant, Issued: lease.CalendarOf(time.Now())}
	for i, name := range slices.Sorted(maps.Keys(counts)) {
		l.Entitlements = append(l.Entitlements, lease.Entitlement{
			Feature: name, Version: anyVersion, Count: counts[name], Share: lease.ShareRule{MaxSessions: 1}, Serial: fmt.Sprintf("%s.%.64s.%d", id, tenant, i+1)})
	}
	return license.Format(l)
}

func licensable(feature string) bool {
	_, err := license.Parse(document("trial", "trial", lease.DefaultTenant, map[string]int{feature: 1}))
	return err == nil
}

func (m *Mirror) sign(counts map[string]int) ([]byte, error) {
	named, ok := strings.CutPrefix(m.cfg.SignerKey, "PRIVATE+KEY+")
	if !ok {
		return nil, errors.New("not a private signing key; use the file NAME.signer.key that `seatkeeper license keygen` creates")
	}
	vendor, _, _ := strings.Cut(named, "+")
	return license.Sign(document(m.licenceID(), vendor, m.tenant, counts), m.cfg.SignerKey)
}

// licences returns the seat counts in the mirror's license, and the features that other licenses currently provide.
func (m *Mirror) licences(ctx context.Context) (own map[string]int, others map[string]bool, err error) {
	list, err := m.cfg.Client.Cluster().LicenseList(ctx, &pb.LicenseListRequest{Tenant: m.tenant})
	own, others = map[string]int{}, map[string]bool{}
	for _, l := range list.GetLicenses() {
		for _, f := range l.Features {
			if l.Id == m.licenceID() {
				own[f.Feature] += int(f.Count)
			} else if f.State == lease.Valid.String() || f.State == lease.InGrace.String() {
				others[f.Feature] = true
				for _, part := range f.GetPackage().GetComponents() {
					others[part.Feature] = true
				}
			}
		}
	}
	return own, others, err
}

// license installs the mirror's license with the given seat counts. If no counts are given, the license is removed.
func (m *Mirror) license(ctx context.Context, v *view, counts map[string]int) (err error) {
	installed := len(v.licensed) > 0
	if len(counts) > 0 {
		var file []byte
		if file, err = m.sign(counts); err == nil {
			_, err = m.cfg.Client.Cluster().LicenseApply(ctx, &pb.LicenseApplyRequest{File: file, Replace: installed})
		}
	} else if installed {
		_, err = m.cfg.Client.Cluster().LicenseRemove(ctx, &pb.LicenseRemoveRequest{Tenant: m.tenant, Id: m.licenceID()})
	}
	if err != nil {
		return err
	}
	m.cfg.Logger.Info("updated the mirror's license", "features", len(counts))
	v.licensed = counts
	v.total, _, err = m.pools(ctx)
	return err
}
