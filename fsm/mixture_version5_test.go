package fsm_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// version5Mixture adds the commands of log version 5 to a mixture. The mixture's invariants do not know these
// commands, so they are checked by the ledger itself and by comparing a replica with its snapshots.
type version5Mixture struct {
	*mixture
	mirror mirrorProgram // used only to generate reports
}

func TestTheRulesOfVersion5SurviveSnapshotsAndRestores(t *testing.T) {
	for seed := range uint64(mixtureSeeds(t)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &version5Mixture{mixture: newMixture(seed)}
			m.unjudged = true
			err := m.start()
			for n := 0; n < 200 && err == nil; n++ {
				if err = m.mixture.step(); err == nil {
					err = m.step()
				}
			}
			if err != nil {
				t.Fatalf("%v\nafter:\n%s", err, strings.Join(m.trace[max(0, len(m.trace)-30):], "\n"))
			}
		})
	}
}

// send applies one command, and returns the response to it.
func (m *version5Mixture) send(cmd lease.Command) (lease.Reply, error) {
	err := m.apply(0, cmd)
	if err == nil {
		m.whole.Read(func(b *lease.Ledger) { err = b.Check() })
	}
	return m.replies[0], err
}

func (m *version5Mixture) step() error {
	if m.chance(3) {
		return m.report()
	}
	_, err := m.send(m.command())
	return err
}

// report sends a change of the mirrored server. If the ledger refuses it, the mirror starts again with a new claim.
func (m *version5Mixture) report() error {
	p := &m.mirror
	if p.pools == nil {
		reply, err := m.send(lease.ClaimMirror{Tenant: "default", Name: "old", Process: "p", StaleAfter: mirrorStale, HasReport: true})
		if err != nil {
			return err
		}
		p.random, p.claim, p.revision, p.pools = m.rnd, reply.Claim, 0, map[lease.ExternalKey]*lease.ExternalChange{}
	}
	reply, err := m.send(lease.UpdateMirror{Tenant: "default", Name: "old", Claim: p.claim, Revision: p.revision, Pools: []lease.ExternalChange{p.change()}, Complete: true})
	if p.revision++; reply.Refusal != nil {
		p.pools = nil
	}
	return err
}

func (m *version5Mixture) command() lease.Command {
	n := m.rnd.IntN(mixtureSessions - 3) // a session of the default tenant
	who, tenant := mixturePerson(n)
	identity := lease.Principal{User: who.User, Host: who.Host, IP: who.IP, Project: who.Project}
	items := []lease.Item{{Feature: among(m.mixture, "cad", "fem", "fem", "mesh"), Count: 1 + m.rnd.IntN(3)}}
	job := lease.MakeBooking{Tenant: tenant, ID: fmt.Sprint("job-", m.rnd.IntN(4)), For: m.upTo(120), Items: items, Job: lease.Job{Identity: identity, Label: "wing"}}
	switch x := m.rnd.IntN(100); {
	case x < 15:
		return lease.Checkout{Tenant: tenant, Session: m.numbered(n), Principal: who, Items: items, Wait: m.span()}
	case x < 25:
		return job
	case x < 45:
		return lease.HoldBooking{MakeBooking: job, Wait: time.Minute}
	case x < 60:
		return m.shrink(job)
	case x < 72:
		return m.laterLicense()
	case x < 78:
		return lease.SetPrices{Tenant: tenant, Changes: []lease.PriceChange{{PriceKey: lease.PriceKey{Vendor: "acme", Feature: items[0].Feature}, Cents: 100 * int64(x), Remove: m.chance(4)}}}
	case x < 84:
		return lease.TrustKey{Key: among(m.mixture, "a", "b", "c"), Remove: m.chance(3)}
	case x < 85:
		return fsm.RestorePart{Sum: [32]byte{1}, Data: []byte("an upload that is never completed")}
	case x < 88:
		return lease.LiftFence{Tenant: tenant, Feature: among(m.mixture, "", "cad")}
	case x < 92:
		token := access.Token{ID: fmt.Sprintf("%016x", x), Digest: access.Digest{byte(x)}, Role: among(m.mixture, access.Admin, access.Join, access.Join, access.Mirror)}
		if token.Role == access.Join {
			token.Created = launch + lease.Date(m.whole.Status().Now/1e6)
			token.Expires = token.Created + lease.Date(time.Hour.Milliseconds())
		}
		return fsm.CreateToken{Token: token, First: token.Role == access.Admin}
	case x < 96:
		return fsm.JoinNode{TokenID: fmt.Sprintf("%016x", x-4), Name: "n2", Address: "10.0.0.2"}
	case x < 98:
		return lease.ReserveForMirror{Tenant: tenant, Name: "released", Seats: []lease.ReservedSeats{{Feature: "cad", Count: m.rnd.IntN(3)}}}
	}
	return lease.RemoveMirror{Tenant: tenant, Name: among(m.mixture, "old", "released")}
}

// shrink lowers an existing booking to one seat of each feature.
func (m *version5Mixture) shrink(job lease.MakeBooking) lease.Command {
	if list := m.judge.is.bookings; len(list) > 0 {
		b := among(m.mixture, list...)
		job = lease.MakeBooking{Tenant: b.Tenant, ID: b.ID, For: job.For, Only: b.Only}
		for _, l := range b.Lines {
			job.Items = append(job.Items, lease.Item{Feature: l.Feature, Count: 1})
		}
	}
	return lease.HoldBooking{MakeBooking: job, Shrink: true}
}

// laterLicense returns a renewal, a final file or a revocation.
func (m *version5Mixture) laterLicense() lease.Command {
	c := m.license("acme-2").(lease.InstallLicense)
	l := &c.Licence
	l.Issued, l.Final = launch+lease.Date(m.index/100)*lease.Date(24*time.Hour/time.Millisecond), m.chance(2)
	for i := range l.Entitlements {
		l.Entitlements[i].MaxLeaseTime, l.Entitlements[i].NoBorrowReclaim = among(m.mixture, 0, time.Minute), m.chance(2)
	}
	if l.Revoked = m.chance(4); l.Revoked {
		l.Entitlements = nil
	}
	return c
}
