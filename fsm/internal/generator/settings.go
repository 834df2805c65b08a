package generator

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

func (g *Generator) setPrices(t *tenant) lease.Command {
	key := lease.PriceKey{Vendor: "acme", Feature: proptest.Pick(g.r, g.features...), Version: proptest.Pick(g.r, "", "2"), Variant: proptest.Pick(g.r, "", "", "pro")}
	change := lease.PriceChange{PriceKey: key, Cents: 100 * int64(g.r.Between(1, 99)), Remove: g.r.OneIn(4)}
	if g.cluster.State().LogVersion() >= 10 {
		change.End = g.r.OneIn(3)
	}
	return lease.SetPrices{Tenant: t.name, Changes: []lease.PriceChange{change}, From: g.optionalDay(), By: "root"}
}

func (g *Generator) setProducts(t *tenant) lease.Command {
	change := lease.ProductChange{
		Vendor:   "acme",
		Server:   proptest.Pick(g.r, "", "lic1"),
		Name:     proptest.Pick(g.r, "Design Suite", "Viewer"),
		Features: []string{proptest.Pick(g.r, g.features...), proptest.Pick(g.r, g.features...)},
		Renewal:  g.optionalDay(),
		Seats:    proptest.Pick(g.r, new(int64(g.r.Between(0, 9))), nil),
		Cents:    proptest.Pick(g.r, new(100*int64(g.r.Between(0, 99))), nil),
		Remove:   g.r.OneIn(4),
	}
	if g.cluster.State().LogVersion() >= 10 {
		change.End = g.r.OneIn(4)
		change.Named = proptest.Pick(g.r, nil, nil, new(true), new(false))
	}
	return lease.SetProducts{Tenant: t.name, Changes: []lease.ProductChange{change}, From: g.optionalDay(), By: "root"}
}

// optionalDay returns a date near the start of the program, or 0.
func (g *Generator) optionalDay() lease.Date {
	if !g.r.OneIn(3) {
		return 0
	}
	return Launch + lease.Date(g.r.Between(0, 80)-40)*24*60*60*1000
}

func (g *Generator) setNote(t *tenant) lease.Command {
	return lease.SetNote{Note: lease.Note{Tenant: t.name, Key: "status", Text: proptest.Pick(g.r, "", "busy"), Author: "root"}, Keep: g.r.Seconds(1, 600)}
}

func (g *Generator) changeKeys() {
	n := byte(g.r.Between(1, 4))
	g.propose(proptest.Pick[lease.Command](g.r,
		lease.RotateBorrowKey{Kid: fmt.Sprint("k", n), Public: [32]byte{n, 1}, Seed: [32]byte{n, 2}, IfNone: g.r.OneIn(4), By: "root"},
		lease.TrustKey{Key: fmt.Sprint("acme+", n), By: "root"},
		lease.TrustKey{Key: fmt.Sprint("acme+", n), Remove: true, By: "root"},
		lease.SetClusterKey{Seed: lease.ClusterSeed{n}}))
}

// changeAccess creates, revokes or uses an access token.
func (g *Generator) changeAccess() {
	roles := []access.Role{access.Admin, access.Admin, access.Join, access.Join, access.Mirror, access.Client, access.Vendor, access.Manager, access.Metrics}
	table, _ := g.cluster.State().Access()
	if !table.Enforced() && g.usually() {
		g.propose(fsm.CreateToken{Token: access.Token{ID: fmt.Sprintf("%016x", 0), Digest: access.Digest{1}, Role: access.Admin}, First: true})
	}
	n := g.r.IntN(len(roles))
	token := access.Token{ID: fmt.Sprintf("%016x", n), Digest: access.Digest{byte(n + 1)}, Role: roles[n], Description: proptest.Pick(g.r, "", "test")}
	switch token.Role {
	case access.Join:
		token.Created = g.cluster.Clock().Date()
		token.Expires = token.Created + lease.Date(time.Hour.Milliseconds())
	case access.Client:
		token.Tenant = g.tenant().name
		token.User = "ann"
	case access.Vendor:
		token.Vendor = "acme"
	case access.Metrics:
		token.Creator, token.CreatorID = "root", fmt.Sprintf("%016x", 0)
	}
	create := fsm.CreateToken{Token: token, Reset: token.Role == access.Admin && g.r.OneIn(4), By: "root"}
	join := fsm.JoinNode{TokenID: token.ID, Name: "n2", Address: "10.0.0.2", From: "10.0.0.2"}
	revoke := fsm.RevokeToken{ID: token.ID, By: "root"}
	g.propose(proptest.Pick(g.r, [][]lease.Command{{create}, {create, join}, {create, revoke}, {join}, {revoke}}...)...)
}

// retireNode retires a node, or admits it again.
func (g *Generator) retireNode() {
	g.propose(fsm.RetireNode{ID: proptest.Pick(g.r, "n4-00000004", "n5-00000005"), Admit: g.r.OneIn(3), By: "root"})
}

// recordLogImport adds, extends or removes an import of a debug log.
func (g *Generator) recordLogImport(t *tenant) lease.Command {
	x := lease.LogImport{ID: int64(g.r.Between(1, 3)), Tenant: t.name, Vendor: "acme", Mirror: "old", Server: "27000@lic1", Host: "lic1",
		From: 1, To: lease.Date(g.r.Between(1, 99)), Removed: g.r.OneIn(3)}
	return lease.RecordLogImports{Imports: []lease.LogImport{x}, By: "root"}
}
