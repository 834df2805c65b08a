package client

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/seatkeeper/seatkeeper/lease"
)

// newProduction returns a cluster whose string names its ID.
func newProduction(t *testing.T) *securedFake {
	f := newSecuredFake(t, "a:1", "token")
	f.setID("production")
	return f
}

func (f *securedFake) setID(id string) {
	f.set(func() { f.id = id })
	f.saved.Cluster = id
}

// copyAt starts another cluster with the same CA and access token. The clients of f can connect to it.
func (f *securedFake) copyAt(t *testing.T, addr, id string) *securedFake {
	other := &securedFake{fakeCluster: newFake(t, addr), cert: f.cert, saved: f.saved}
	other.saved.Addresses = []string{"https://" + addr}
	other.last = 1000 // so that its lease IDs differ
	other.useToken(f.saved.Token)
	other.setID(id)
	other.startNode(t, addr)
	f.set(func() { f.nodes[addr] = other.nodes[addr] })
	return other
}

// outage makes a node refuse connections for a while.
func (f *securedFake) outage(t *testing.T, addr string, d time.Duration) {
	f.stop(addr)
	time.Sleep(d)
	f.startNode(t, addr)
}

func wantSameLease(t *testing.T, l *Lease, during func()) {
	t.Helper()
	before := l.Ref()
	during()
	time.Sleep(10 * time.Minute)
	if !l.Valid() || l.Ref() != before {
		t.Errorf("lease %v has become %v: %v", before, l.Ref(), l.Err())
	}
}

func TestSeatSurvivesAnOutageAfterATestClustersStringIsSaved(t *testing.T) {
	for name, c := range map[string]struct{ idInString, token string }{
		"new string":                        {"test", "token"},
		"new string with another token":     {"test", "other"},
		"string without an ID":              {"", "token"},
		"string without an ID, other token": {"", "other"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newProduction(t)
				f.saved.Cluster = "" // the program knows the ID only from the server
				l, file, _ := startConnected(t, f)
				test := f.copyAt(t, "test:1", "test")
				test.useToken(c.token)
				test.saved.Cluster = c.idInString
				test.connect(t, file)

				wantSameLease(t, l, func() { f.outage(t, "a:1", 70*time.Second) })
				if test.nodes["test:1"].dials > 0 {
					t.Error("the program has connected to the test cluster")
				}
			})
		})
	}
}

func TestClientThatHasReachedNoServerComparesTheIDOfItsOwnString(t *testing.T) {
	for _, c := range []struct {
		own, saved string
		want       bool
	}{{"production", "production", true}, {"production", "test", false}, {"production", "", false}, {"", "test", false}, {"", "", false}} {
		t.Run(c.own+","+c.saved, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newProduction(t)
				f.saved.Cluster = c.own
				file := t.TempDir() + "/connection"
				f.connect(t, file)
				cfg, err := Config{ConnectionFile: file, Dial: f.dial, Clock: f.config().Clock}.WithEnv()
				if err != nil {
					t.Fatal(err)
				}
				_, s := f.open(t, cfg, SessionConfig{})
				f.copyAt(t, "b:1", c.saved).connect(t, file)
				f.stop("a:1")

				if _, err := s.Checkout(t.Context(), Item{Feature: "cad"}); (err == nil) != c.want {
					t.Errorf("the checkout returned %v", err)
				}
			})
		})
	}
}

func TestRefusedTokenIsNotReplacedWithThatOfATestCluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newProduction(t)
		l, file, _ := startConnected(t, f)
		test := f.copyAt(t, "test:1", "test")
		test.useToken("other")
		test.connect(t, file)
		f.token.Store("other")
		time.Sleep(10 * time.Minute)
		if err := l.Err(); err == nil || !strings.Contains(err.Error(), "refused to renew") {
			t.Errorf("the program has used the test cluster's token: %v", err)
		}
	})
}

func TestMovedProgramKeepsItsAddressesWhenATestClustersStringIsSaved(t *testing.T) {
	for name, save := range map[string]func(t *testing.T, test *securedFake, file string){
		"with an ID":      func(t *testing.T, test *securedFake, file string) { test.connect(t, file) },
		"without an ID":   func(t *testing.T, test *securedFake, file string) { test.saved.Cluster = ""; test.connect(t, file) },
		"with another CA": func(t *testing.T, _ *securedFake, file string) { newSecuredFake(t, "test:1", "token").connect(t, file) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newProduction(t)
				l, file, _ := startConnected(t, f)
				wantSameLease(t, l, func() {
					time.Sleep(time.Second)
					f.startNode(t, "balancer:1")
					f.set(func() { f.forwarding = true })
					f.saved.Addresses = []string{"https://balancer:1"}
					f.connect(t, file)
					f.stop("a:1")
					time.Sleep(5 * time.Minute)

					save(t, f.copyAt(t, "test:1", "test"), file)
					f.outage(t, "balancer:1", 70*time.Second)
				})
			})
		})
	}
}

func TestProgramFollowsItsClusterToANewID(t *testing.T) {
	for _, forward := range []string{"false", "true"} {
		t.Setenv(EnvForward, forward)
		bubble(t, func(t *testing.T) {
			f := newProduction(t)
			l, file, _ := startConnected(t, f)
			time.Sleep(time.Second)
			f.setID("restored")
			f.useToken("new")
			wantSameLease(t, l, func() { f.connect(t, file) })
		})
	}
}

func TestOldStringWorksAfterTheClusterIDHasChanged(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newProduction(t)
		f.set(func() { f.id = "restored" })
		f.mustRunProgram(t)
	})
}

// A client with several addresses tries the others after such a denial, because they may belong to another cluster.
func TestClientWithOneAddressReportsAnUnknownFeatureAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newProduction(t)
		f.setMembers(t, "a:1", "b:1", "c:1")
		f.cutOff("b:1", "c:1")
		c, s := f.open(t, f.withString(), SessionConfig{})
		mustCheckout(t, s, "cad")
		time.Sleep(time.Second)
		f.set(func() {
			f.before = func(string, any) error { return problem(codes.NotFound, lease.NoFeature, true, 0) }
		})

		s, _ = c.OpenSession(t.Context(), SessionConfig{})
		began := time.Now()
		if _, err := s.Checkout(t.Context(), Item{Feature: "none"}); !errors.Is(err, ErrNoFeature) || time.Since(began) > 0 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
