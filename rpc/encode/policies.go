package encode

import (
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Policy converts a policy, without its YAML text.
func Policy(p lease.Policy) *pb.Policy {
	x := &pb.Policy{Tenant: p.Tenant, Version: p.Version, IgnoreCase: p.FoldCase, IgnoreCaseOf: p.FoldCaseOf}
	for _, g := range p.Groups {
		x.Groups = append(x.Groups, &pb.PolicyGroup{Name: g.Name, Hosts: g.Hosts, Members: g.Members, Priority: int32(g.Priority), Vendor: g.Vendor})
	}
	for _, r := range p.Rules {
		x.Rules = append(x.Rules, &pb.PolicyRule{
			Kind: r.Kind.String(), Feature: r.Feature, WhoType: r.Who.Type.String(), Who: r.Who.Name, Seats: int32(r.Seats),
			TimeMs: uint64(r.Time.Milliseconds()), GraceMs: uint64(r.Grace.Milliseconds()), Vendor: r.Vendor, Per: r.Per.String(),
		})
	}
	return x
}

// Finding converts one result of a policy check.
func Finding(f lease.Finding) *pb.PolicyFinding {
	return &pb.PolicyFinding{Group: int32(f.Group), Rule: int32(f.Rule), Severity: string(f.Severity), Means: f.Means, Now: f.Now}
}
