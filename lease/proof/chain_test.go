package proof

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
)

// Each string in a test case is installed as a separate license. Users take seats until none is left, first with only the
// purchased licenses, and then with a forged license as well.
func TestExactlyThePurchasedSeatsPassVerification(t *testing.T) {
	const (
		two, many = "feature: cad; count: 2", "feature: cad; count: 99"
		priced    = "feature: cad; count: uncounted; tokens: 3 of units"
		users     = 12
	)
	for name, c := range map[string]struct {
		bought  []string
		printed string
		seats   int
	}{
		"nothing bought":   {nil, many, 0},
		"one pool":         {[]string{two}, many, 2},
		"several licenses": {[]string{two, two, two}, many, 6},
		"two versions":     {[]string{two, two + "; version: 2"}, many + "; version: 2", 4},
		"other terms":      {[]string{two}, many + "; profile: wan", 2},
		"uncounted":        {[]string{"feature: cad; count: uncounted"}, many, users},
		"expired":          {[]string{two, two + "; expiry: 2026-05-31"}, many, 2},
		"in grace":         {[]string{two + "; expiry: 2026-05-20; grace: 14 days"}, many, 2},
		"not started":      {[]string{two, two + "; start: 2026-06-02"}, many, 2},
		"superseded":       {[]string{two, "feature: cad; count: 3; issued: 2026-02-01; supersedes: cad"}, many + "; issued: 2026-03-01", 3},
		"package":          {[]string{two, "package: all; count: 2; component: cad:1:3; component: cad"}, many, 10},
		"suite":            {[]string{"suite: all; count: 2; component: cad"}, "suite: all; count: 99; component: cad", 2},
		"seats of a suite": {[]string{"suite: all; count: 2; component: cad"}, "suite: all; count: 99; component: other", 2},
		"tokens":           {[]string{priced, "feature: units; count: 10"}, "feature: units; count: 99", 3},
		"other tokens":     {[]string{priced, "feature: units; count: 10"}, "feature: units; count: 99; version: 2", 3},
	} {
		t.Run(name, func(t *testing.T) {
			for _, forged := range []bool{false, true} {
				s := newPoolingSite(t)
				for i, block := range c.bought {
					s.install(vendor, fmt.Sprint("bought", i), block)
				}
				want := map[lease.Reason]int{genuine: c.seats}
				if forged {
					s.install(customer, "a-printed", c.printed)
					want[lease.NotGenuine] = users - c.seats
				}
				for i := range users {
					if held := s.take(fmt.Sprint("u", i)); held != nil {
						_, err := s.check(s.prove(held), held[0])
						want[reasonOf(err)]--
					}
				}
				for reason, missing := range want {
					if missing != 0 {
						t.Errorf("forged %v: %+d seats are %q", forged, -missing, reason)
					}
				}
			}
		})
	}
}

func TestOverdraftSeatsPassVerificationOnlyUpToTheLicensedOverdraft(t *testing.T) {
	s := newPoolingSite(t)
	s.install(vendor, "a", "feature: cad; count: 1; overdraft: 1")
	s.install(customer, "b", "feature: cad; count: 9")
	s.take("ann")
	s.want("seat 2", s.take("bob"), genuine)
	s.want("seat 3", s.take("eve"), lease.NotGenuine)
}

func TestProofOfASeatNamesItsLicenseAndSendsEachLicenseFileOnlyOnce(t *testing.T) {
	s := newSite(t)
	s.install(vendor, "a", "feature: cad; count: 1; variant: pro; expiry: 2026-06-30")
	s.install(vendor, "b", "feature: cad; count: 1; variant: pro; expiry: 2026-12-31")
	held := s.take("ann")
	want := lease.Origin{Licence: "b", Customer: "Söhne & Co", Variant: "pro", End: lease.DateOf(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))}
	if seat := s.want("first", held, genuine); seat.Origin != want || *held[0].Origin != want {
		t.Errorf("the proof says %+v, the ledger %+v", seat.Origin, held[0].Origin)
	}
	if again := s.prove(held).Licences; len(again) > 0 {
		t.Errorf("sent again: %v", again)
	}
	s.install(customer, "c", "feature: cad; count: 1; variant: pro")
	if seat := s.want("with a forged license installed", held, genuine); seat.Origin != want {
		t.Errorf("the proof says %+v", seat.Origin)
	}
}

func TestLicenseReductionKeepsVerifiedSeatsButRefusesNewOnes(t *testing.T) {
	s := newSite(t)
	s.install(vendor, "a", "feature: cad; count: 2")
	ann, bob := s.take("ann"), s.take("bob")
	seat := s.want("seat 2 of 2", bob, genuine)

	s.install(vendor, "a", "feature: cad; count: 1")
	s.must(s.statement(bob).Holds(seat))
	s.want("a new program on seat 2, with 2 of 1 in use", bob, lease.NoSeats)
	s.apply(lease.Kill{Refs: []lease.Ref{ann[0].Ref}})
	s.want("a lease that has just ended", ann, lease.NoSeats)
	s.want("sharing seat 2, with 1 of 1 in use", s.take("bob"), genuine)

	s.apply(lease.RemoveLicense{Tenant: "default", ID: "a"})
	s.want("a new program without a license", bob, lease.NoSeats)
	st := s.statement(bob)
	s.must(st.Holds(seat))
	if st.Key = newKey(lease.ClusterSeed{2}).name; reasonOf(st.Holds(seat)) != lease.NotGenuine {
		t.Error("another cluster keeps a bound seat alive")
	}
}

func TestSeatsOfGenuineLicensesAreNeverReportedAsForged(t *testing.T) {
	blocks := []string{"feature: cad", "feature: cad; version: 2", "feature: cad; share: none", "feature: cad; tokens: 2 of units",
		"feature: units", "suite: all; component: cad:1:2", "package: all; component: cad:2:2", "feature: cad; expiry: 2026-05-01",
		"feature: cad; issued: 2026-02-01; supersedes: cad all"}
	verdicts := map[lease.Reason]int{}
	for seed := range uint64(20) {
		random, s := rand.New(rand.NewPCG(seed, 0)), newSite(t)
		var held []lease.Lease
		for step := range 150 {
			switch n := random.IntN(4); {
			case n == 0:
				s.install(vendor, fmt.Sprint(random.IntN(4)), fmt.Sprint(blocks[random.IntN(len(blocks))], "; count: ", 1+random.IntN(4)))
			case n == 1 && len(held) > 0:
				at := random.IntN(len(held))
				s.apply(lease.Kill{Refs: []lease.Ref{held[at].Ref}})
				held = slices.Delete(held, at, at+1)
			default:
				held = append(held, s.take(fmt.Sprint(random.IntN(6)))...)
			}
			if len(held) == 0 {
				continue
			}
			one := held[random.IntN(len(held)):][:1]
			_, err := s.check(s.prove(one), one[0])
			if verdicts[reasonOf(err)]++; reasonOf(err) == lease.NotGenuine {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
		}
	}
	if verdicts[genuine] < 500 || verdicts[lease.NoSeats] < 100 {
		t.Errorf("too few verdicts for a meaningful test: %v", verdicts)
	}
}

func TestVerifierEnforcesTheClusterBindingOfALicense(t *testing.T) {
	for cluster, want := range map[string][2]lease.Reason{
		newKey(siteSeed).name:             {genuine, genuine},
		"any":                             {genuine, lease.NotGenuine},
		"c1":                              {genuine, lease.NotGenuine},
		"c2":                              {lease.NotGenuine, lease.NotGenuine},
		newKey(lease.ClusterSeed{2}).name: {lease.NotGenuine, lease.NotGenuine},
	} {
		s := newSite(t)
		s.cluster = cluster
		s.install(vendor, "a", "feature: cad; count: 1")
		held := s.take("ann")
		s.want(cluster, held, want[0])
		s.newProgram(true)
		s.want(cluster+", where a bound one is required", held, want[1])
	}
}

// A modified server can sign any statement about a lease, so the verifier must check everything that the statement asserts.
func TestVerifierRejectsFalseStatementsSignedByTheCluster(t *testing.T) {
	s := newSite(t)
	const priced = "feature: cad; count: 2; tokens: 1 of units; start: 2026-02-01; expiry: "
	earlier := s.install(vendor, "a", priced+"2026-11-30")
	ended := s.install(vendor, "a", priced+"2026-05-01")
	s.install(vendor, "a", priced+"2026-12-31", "feature: units; count: 2")
	held := s.take("ann")
	third := func(l *Lease, more ...Line) {
		l.Seats, l.Pools[0].Highest, l.Pools[0].Lines = []int{3}, 3, append(l.Pools[0].Lines, more...)
	}
	for name, lie := range map[string]func(*Statement, *Lease){
		"":                       func(*Statement, *Lease) {},
		"beyond the count":       func(_ *Statement, l *Lease) { third(l) },
		"a line twice":           func(_ *Statement, l *Lease) { third(l, l.Pools[0].Lines...) },
		"a serial in two files":  func(_ *Statement, l *Lease) { third(l, Line{Hash(earlier), "a-0"}) },
		"another feature's line": func(_ *Statement, l *Lease) { third(l, l.Pools[1].Lines...) },
		"a hidden number":        func(_ *Statement, l *Lease) { l.Seats = []int{3} },
		"a number three times":   func(_ *Statement, l *Lease) { l.Seats = []int{1, 1, 1} },
		"no number":              func(_ *Statement, l *Lease) { l.Seats = nil },
		"a later version":        func(_ *Statement, l *Lease) { l.Pools[0].Version = "2" },
		"another feature":        func(_ *Statement, l *Lease) { l.Pools = l.Pools[1:] },
		"unpaid":                 func(_ *Statement, l *Lease) { l.Pools = l.Pools[:1] },
		"another vendor":         func(_ *Statement, l *Lease) { l.Vendor = "other" },
		"another lease":          func(_ *Statement, l *Lease) { l.Token++ },
		"replayed":               func(st *Statement, _ *Lease) { st.Nonce = NewNonce() },
		"another session":        func(st *Statement, _ *Lease) { st.Session = "" },
		"another user":           func(st *Statement, _ *Lease) { st.User = "bob" },
		"another host":           func(st *Statement, _ *Lease) { st.Host = "" },
		"another tenant":         func(st *Statement, _ *Lease) { st.Tenant = "other" },
		"before the start":       func(st *Statement, _ *Lease) { st.Date = 1 },
		"a stopped clock": func(st *Statement, l *Lease) {
			st.Date, l.Pools[0].Lines[0].Licence = lease.DateOf(launch.AddDate(0, -2, 0)), Hash(ended)
		},
	} {
		st := s.statement(held)
		lie(st, &st.Leases[0])
		_, err := s.check(Proof{newKey(siteSeed).sign(st), []string{earlier, ended}}, held[0])
		if name == "" {
			s.must(err)
		} else if reasonOf(err) != lease.NotGenuine {
			t.Errorf("%s: %v", name, err)
		}
	}
	st, other := s.statement(held), newKey(lease.ClusterSeed{2})
	st.Cluster = st.Key
	for _, st.Key = range []string{st.Key, other.name} {
		if _, err := s.check(Proof{Statement: other.sign(st)}, held[0]); reasonOf(err) != lease.NotGenuine {
			t.Errorf("another cluster signs as %s: %v", st.Key, err)
		}
	}
}

func TestVerifierRejectsEveryModifiedProof(t *testing.T) {
	const seed = 25
	changes := 100_000
	if testing.Short() {
		changes = 3_000
	}
	random := rand.New(rand.NewPCG(seed, 0))
	s := newSite(t)
	s.install(vendor, "a", "feature: cad; count: 2")
	held := s.take("ann")
	good := s.prove(held)
	s.want("unchanged", held, genuine)
	for i := range changes {
		p := good
		switch random.IntN(8) {
		case 0:
			p.Licences = []string{changed(random, p.Licences[0])}
		case 1, 2, 3:
			p.Statement = changed(random, p.Statement)
		default: // modifies the decoded bytes, so that more changes reach the signature check
			parts, at := strings.Split(p.Statement, "."), random.IntN(3)
			raw, _ := encoding.DecodeString(parts[at])
			parts[at] = encoding.EncodeToString([]byte(changed(random, string(raw))))
			p.Statement = strings.Join(parts, ".")
		}
		s.newProgram(false)
		if _, err := s.check(p, held[0]); reasonOf(err) != lease.NotGenuine {
			t.Fatalf("seed %d, change %d: %v\n%q", seed, i, err, p)
		}
	}
}

func changed(random *rand.Rand, text string) string {
	b, at := []byte(text), random.IntN(len(text))
	switch random.IntN(4) {
	case 0:
		b[at] ^= 1 << random.IntN(8)
	case 1:
		b = slices.Insert(b, random.IntN(len(b)+1), byte(random.IntN(128)))
	case 2:
		b = slices.Delete(b, at, at+1)
	default:
		b = slices.Delete(b, at, at+1+random.IntN(len(b)-at))
	}
	return string(b)
}

func TestBorrowedSeatIsVerifiedAgainstTheVendorsLicense(t *testing.T) {
	ofCheckout := func(token string) Request { return Request{Nonce: Hash(token)} }
	ofAnother := func(token string) Request { return ForToken(token + "x") }
	for name, c := range map[string]struct {
		key, terms string
		request    func(string) Request
		want       lease.Reason
	}{
		"bought":                     {vendor, "borrow: 48h", ForToken, genuine},
		"forged":                     {customer, "borrow: 8784h", ForToken, lease.NotGenuine},
		"too long":                   {vendor, "borrow: 47h", ForToken, lease.NotGenuine},
		"not to be borrowed":         {vendor, "borrow: off", ForToken, lease.NotGenuine},
		"beyond the license":         {vendor, "borrow: 48h; expiry: 2026-06-02", ForToken, lease.NotGenuine},
		"the proof of another token": {vendor, "borrow: 48h", ofAnother, lease.NotGenuine},
		"the proof of a checkout":    {vendor, "borrow: 48h", ofCheckout, lease.NotGenuine},
	} {
		s := newSite(t)
		s.install(c.key, "a", "feature: cad; count: 1; "+c.terms)
		held := s.take("ann")
		claims, err := json.Marshal(offline.Claims{Feature: "cad", Version: "1", Count: 1, LeaseID: held[0].ID, FencingToken: held[0].Token,
			NotBefore: launch.Unix(), Expires: launch.Add(48 * time.Hour).Unix()})
		s.must(err)
		token := "." + encoding.EncodeToString(claims) + "."
		p := s.signer.Sign(c.request(token), Gather(s.ledger, held), "c1", Position{})
		if _, _, err := s.verifier.Borrowed(token, p); reasonOf(err) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
