package rpc

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// overtakingTime is how long a test lets a call run that must wait for another one. A slow machine can only hide a fault.
const overtakingTime = 100 * time.Millisecond

// delayFirst delays the first command of type C until release is called. The channel is closed when that command arrives.
func delayFirst[C lease.Command](s *managedSite) (arrived chan struct{}, release func()) {
	arrived, released := make(chan struct{}), make(chan struct{})
	first := make(chan struct{}, 1)
	first <- struct{}{}
	s.leader.node.set(func() {
		s.leader.node.delay = func(cmd lease.Command) <-chan struct{} {
			if _, ok := cmd.(C); ok {
				select {
				case <-first:
					close(arrived)
					return released
				default:
				}
			}
			return nil
		}
	})
	release = sync.OnceFunc(func() { close(released) })
	s.t.Cleanup(release)
	return arrived, release
}

func TestRevokingSeveralTokensLeavesNoneFromRequestsInFlight(t *testing.T) {
	for name, c := range map[string]struct {
		leaked access.Token
		revoke *pb.TokenRevokeRequest
	}{
		"tenant": {access.Token{Role: access.Manager, Tenant: "lab"}, &pb.TokenRevokeRequest{All: true, Tenant: "lab"}},
		"user":   {access.Token{Role: access.Admin, User: "ann"}, &pb.TokenRevokeRequest{User: "ann", Tenant: "lab"}},
	} {
		run := func(when string, race func(s *managedSite, create func(context.Context), revoke func(), leaked string)) {
			t.Run(name+"/"+when, func(t *testing.T) {
				onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
					api := pb.NewAccessClient(s.conn)
					create := func(ctx context.Context) {
						_, _ = api.TokenCreate(ctx, &pb.TokenCreateRequest{Role: "client", Tenant: "lab", User: "ann"})
					}
					revoke := func() {
						if got, err := api.TokenRevoke(s.as(s.admin), c.revoke); err != nil || got.Remaining != 0 {
							t.Errorf("%v, %v", got, err)
						}
					}
					race(s, create, revoke, s.token(c.leaked))
					if left := s.listedIDs(s.admin); !slices.Equal(left, []string{idOf(s.admin)}) {
						t.Errorf("%d access tokens are left, want only the admin's", len(left))
					}
				})
			})
		}
		run("created after the listing", func(s *managedSite, create func(context.Context), revoke func(), leaked string) {
			arrived, release := delayFirst[fsm.RevokeToken](s)
			var calls sync.WaitGroup
			calls.Go(revoke)
			<-arrived
			create(s.as(leaked))
			release()
			calls.Wait()
		})
		run("committing or waiting", func(s *managedSite, create func(context.Context), revoke func(), leaked string) {
			arrived, release := delayFirst[fsm.CreateToken](s)
			var calls sync.WaitGroup
			for range 8 {
				calls.Go(func() { create(s.as(leaked)) })
			}
			<-arrived
			calls.Go(revoke)
			time.Sleep(overtakingTime)
			release()
			calls.Wait()
		})
		run("canceled while committing", func(s *managedSite, create func(context.Context), revoke func(), leaked string) {
			arrived, release := delayFirst[fsm.CreateToken](s)
			ctx, cancel := context.WithCancel(s.as(leaked))
			var calls sync.WaitGroup
			calls.Go(func() { create(ctx) })
			<-arrived
			cancel()
			calls.Go(revoke)
			time.Sleep(overtakingTime)
			release()
			calls.Wait()
			s.leader.node.delayed.Wait()
		})
	}
}

func TestTokenThatWasRevokedWhileItsRequestWaitedCreatesNothing(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		api, request := pb.NewAccessClient(s.conn), &pb.TokenCreateRequest{Role: "client", Tenant: "lab"}
		shop, leaked := s.token(access.Token{Role: access.Manager}), s.token(access.Token{Role: access.Manager, Tenant: "lab"})
		arrived, release := delayFirst[fsm.CreateToken](s)
		var calls sync.WaitGroup
		defer calls.Wait()
		defer release()
		calls.Go(func() { _, _ = api.TokenCreate(s.as(shop), request) })
		<-arrived
		calls.Go(func() {
			if _, err := api.TokenCreate(s.as(leaked), request); err == nil {
				t.Error("a revoked access token has created another one")
			}
		})
		time.Sleep(overtakingTime)
		if _, err := api.TokenRevoke(s.as(shop), &pb.TokenRevokeRequest{Id: idOf(leaked)}); err != nil {
			t.Error(err)
		}
	})
}

func TestCallsAboutOneTenantsTokensDoNotBlockAnotherTenant(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		api, shop := pb.NewAccessClient(s.conn), s.token(access.Token{Role: access.Manager})
		ctx, cancel := context.WithTimeout(s.as(shop), 10*time.Second)
		defer cancel()
		createForOther := func(arrived chan struct{}, release func()) {
			defer release()
			<-arrived
			if _, err := api.TokenCreate(ctx, &pb.TokenCreateRequest{Role: "client", Tenant: "other"}); err != nil {
				t.Fatal(err)
			}
		}
		var calls sync.WaitGroup
		arrived, release := delayFirst[fsm.CreateToken](s)
		calls.Go(func() { _, _ = api.TokenCreate(s.as(shop), &pb.TokenCreateRequest{Role: "client", Tenant: "lab"}) })
		createForOther(arrived, release)
		calls.Wait()
		arrived, release = delayFirst[fsm.RevokeToken](s)
		calls.Go(func() { _, _ = api.TokenRevoke(s.as(shop), &pb.TokenRevokeRequest{All: true, Tenant: "lab"}) })
		createForOther(arrived, release)
		calls.Wait()
	})
}

func TestRevocationsOfManyTokensShareCommits(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		const tokens = 200
		for range tokens {
			s.token(access.Token{Role: access.Client, Tenant: "lab"})
		}
		commitOnlyTogether[fsm.RevokeToken](t, s.leader.node, tokens)

		got, err := pb.NewAccessClient(s.conn).TokenRevoke(s.as(s.admin), &pb.TokenRevokeRequest{All: true, Tenant: "lab"})
		if left := s.listedIDs(s.admin); err != nil || len(got.Revoked) != tokens || len(left) != 1 {
			t.Errorf("%d revoked, %d left, %v", len(got.GetRevoked()), len(left), err)
		}
	})
}

func TestRevokingAUserWhoHasAllAdminTokensKeepsTheNewest(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		var newest string
		for range 20 {
			newest = s.token(access.Token{Role: access.Admin, User: "ann"})
		}
		tokens := pb.NewAccessClient(s.conn)
		if _, err := tokens.TokenRevoke(s.as(newest), &pb.TokenRevokeRequest{Id: s.listedIDs(newest)[0]}); err != nil { // the site's own
			t.Fatal(err)
		}
		before := s.listedIDs(newest)

		_, err := tokens.TokenRevoke(s.as(newest), &pb.TokenRevokeRequest{User: "ann"})
		if left := s.listedIDs(newest); err == nil || len(left) != 1 || left[0] != before[len(before)-1] {
			t.Errorf("of %v, %v are left: %v", before, left, err)
		}
	})
}
