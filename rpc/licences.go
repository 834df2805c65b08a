package rpc

import (
	"context"
	"fmt"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (h *clusterService) LicenseApply(ctx context.Context, r *pb.LicenseApplyRequest) (*pb.LicenseApplyResponse, error) {
	if len(r.GetFile()) == 0 {
		return nil, apierror.Invalid("file is missing: send the signed licence file")
	}
	l, err := license.Verify(r.GetFile(), *h.s.trusted.Load())
	if err != nil {
		return nil, licenceRefusal(err)
	}
	if mine := callerOf(ctx).Tenant(); mine != "" && l.Tenant != mine {
		return nil, apierror.Forbidden(fmt.Sprintf("you act for tenant %.80q only, and this licence is for %.80q", mine, l.Tenant))
	}
	var current []lease.Standing
	var key string
	st, err := h.s.cfg.Node.Read(ctx, func(b *lease.Book) { current, key = b.Standings(&l), proof.KeyOf(b) })
	if err != nil {
		return nil, err
	}
	if err := license.CheckInstall(l, license.ClusterName(l.Cluster, st.ClusterID, key), st.Calendar, current); err != nil {
		return nil, licenceRefusal(err)
	}
	applied, err := h.s.replicate(ctx, lease.InstallLicence{Licence: l, Replace: r.GetReplace()})
	if err != nil {
		return nil, err
	}
	return &pb.LicenseApplyResponse{License: LicenseMessage(l, nil, st.Calendar), RaftIndex: applied.Index, Term: applied.Term}, nil
}

// licenceRefusal gives what is wrong with a file its reason.
func licenceRefusal(err error) error {
	r := &lease.Refusal{Reason: lease.Invalid, Message: err.Error(), Final: true}
	switch license.CodeOf(err) {
	case license.NotSigned, license.BadSignature, license.UntrustedKey, license.WrongVendor, license.WrongCluster:
		r.Reason = lease.Forbidden
	case license.Expired:
		r.Reason = lease.LicenseExpired
	case license.NotStarted:
		r.Reason, r.Final = lease.NotStarted, false
	}
	return r
}

// LicenseList shows the signed file itself only when one licence is asked for.
func (h *clusterService) LicenseList(ctx context.Context, r *pb.LicenseListRequest) (*pb.LicenseListResponse, error) {
	var found []lease.Licence
	var standings [][]lease.Standing
	st, err := h.s.cfg.Node.Read(ctx, func(b *lease.Book) {
		found, standings = b.Licences(r.GetTenant()), nil
		for i := range found {
			standings = append(standings, b.Standings(&found[i]))
		}
	})
	if err != nil {
		return nil, err
	}
	answer := &pb.LicenseListResponse{}
	for i, l := range found {
		if r.GetId() != "" && r.GetId() != l.ID || r.GetVendor() != "" && r.GetVendor() != l.Vendor {
			continue
		}
		shown := LicenseMessage(l, standings[i], st.Calendar)
		if r.GetId() != "" {
			shown.File = l.Text
		}
		answer.Licenses = append(answer.Licenses, shown)
	}
	return answer, nil
}

func (h *clusterService) LicenseRemove(ctx context.Context, r *pb.LicenseRemoveRequest) (*pb.LicenseRemoveResponse, error) {
	if r.GetId() == "" {
		return nil, apierror.Invalid("id is missing: say which licence to remove")
	}
	if err := decode.CheckNames("id", r.GetId(), "vendor", r.GetVendor()); err != nil {
		return nil, err
	}
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	applied, err := h.s.replicate(ctx, lease.RemoveLicence{Tenant: tenant, ID: r.GetId(), Vendor: r.GetVendor()})
	if err != nil {
		return nil, err
	}
	return &pb.LicenseRemoveResponse{RaftIndex: applied.Index, Term: applied.Term}, nil
}
