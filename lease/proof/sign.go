package proof

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"slices"
	"sync/atomic"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// Request is what a client sends to get a proof.
type Request struct {
	Nonce string
	// Known lists the hashes of licenses that the client already has.
	Known []string

	borrowed bool
}

// ForToken returns the proof request for a borrow token that the cluster has just issued.
func ForToken(token string) Request { return Request{Nonce: Hash(token), borrowed: true} }

// Evidence holds the ledger data needed for a proof. The data remains valid when the ledger changes, so the proof can
// be signed without holding the ledger's lock.
type Evidence struct {
	seed     lease.ClusterSeed
	date     lease.Date
	leases   []lease.Lease
	backings [][]lease.Backing
}

// Gather collects the data needed to sign a proof for the given leases, which must belong to one session.
func Gather(ld *lease.Ledger, leases []lease.Lease) Evidence {
	e := Evidence{date: ld.Calendar(), leases: leases, backings: make([][]lease.Backing, len(leases))}
	e.seed, _ = ld.ClusterSeed()
	for i := range leases {
		e.backings[i] = ld.Backings(leases[i].Ref)
	}
	return e
}

// KeyOf returns the cluster's public key in the format of license.KeyName, or "" if the cluster has no key yet.
func KeyOf(ld *lease.Ledger) string {
	if seed, ok := ld.ClusterSeed(); ok {
		return newKey(seed).name
	}
	return ""
}

type key struct {
	seed    lease.ClusterSeed
	private ed25519.PrivateKey
	name    string
}

func newKey(seed lease.ClusterSeed) *key {
	private := ed25519.NewKeyFromSeed(seed[:])
	return &key{seed, private, license.KeyName(private.Public().(ed25519.PublicKey))}
}

func (k *key) sign(s *Statement) string {
	payload, _ := json.Marshal(s) // cannot fail: s holds only plain data
	text := encoding.AppendEncode([]byte(header), payload)
	signature := ed25519.Sign(k.private, text)
	return string(encoding.AppendEncode(append(text, '.'), signature))
}

// Signer signs the proofs of one server process. It is safe for concurrent use.
type Signer struct {
	run string
	// The "interim" seed generates a temporary signing key for use while the cluster has no key, such as during an
	// upgrade. A temporary key works because no license can be bound to the cluster's key yet, and unbound licenses
	// accept any key.
	interim lease.ClusterSeed
	// The "last" field caches the most recent key, because deriving a key costs as much as signing.
	last atomic.Pointer[key]
}

// NewSigner returns a Signer with a new random value for Position.Run.
func NewSigner() *Signer {
	s := &Signer{run: rand.Text()[:12]}
	_, _ = rand.Read(s.interim[:]) // does not fail
	return s
}

func (s *Signer) key(seed lease.ClusterSeed) *key {
	if seed == (lease.ClusterSeed{}) {
		seed = s.interim
	}
	k := s.last.Load()
	if k == nil || k.seed != seed {
		k = newKey(seed)
		s.last.Store(k)
	}
	return k
}

// Sign creates the proof for a request. Unless the given log position is zero, Sign adds the random ID of this process
// to it (Position.Run).
func (s *Signer) Sign(r Request, e Evidence, clusterID string, at Position) Proof {
	if at != (Position{}) {
		at.Run = s.run
	}
	k := s.key(e.seed)
	st := Statement{Nonce: r.Nonce, Borrowed: r.borrowed, Key: k.name, Cluster: clusterID, Position: at, Date: e.date, Leases: make([]Lease, len(e.leases))}
	named := namedLicenses{known: r.Known, hashes: map[*lease.License][]string{}}
	for i := range e.leases {
		l := &e.leases[i]
		if i == 0 {
			st.Tenant = l.Tenant
			st.Session = l.Session.String()
			st.User = l.ReportedUser()
			st.Host = l.Principal.Host
		}
		st.Leases[i] = Lease{ID: l.ID, Token: l.Token, Vendor: l.Vendor, Seats: l.Seats, End: e.date + lease.Date((l.Remaining + l.Grace).Milliseconds())}
		if len(e.backings[i]) > 0 { // the lease may have moved since the response was made
			st.Leases[i].Seats = e.backings[i][0].Seats
		}
		for _, b := range e.backings[i] {
			st.Leases[i].Pools = append(st.Leases[i].Pools, named.pool(b))
		}
	}
	return Proof{Statement: k.sign(&st), Licences: named.toSend}
}

// namedLicenses collects the licenses that one proof refers to, so that each license is hashed and sent only once.
type namedLicenses struct {
	known  []string
	hashes map[*lease.License][]string
	toSend []string
}

// pool describes a pool for a proof. All of the pool's entitlements are listed, because only the client knows which
// vendor keys it trusts.
func (n *namedLicenses) pool(b lease.Backing) Pool {
	p := Pool{Feature: b.Feature, Version: b.Version, Highest: b.Highest, Lines: make([]Line, 0, len(b.Sources))}
	if b.LeftOver {
		p.InUse = b.InUse
	}
	for _, x := range b.Borrowed {
		p.Borrowed = append(p.Borrowed, BorrowedSeats(x))
	}
	for _, source := range b.Sources {
		for _, hash := range n.hashesOf(source.License) {
			p.Lines = append(p.Lines, Line{hash, source.Serial})
		}
	}
	for _, renewal := range b.Renewals {
		p.Renewals = append(p.Renewals, n.pool(renewal))
	}
	return p
}

// hashesOf returns a hash for each signature of a license. A program counts a serial once, even if it knows several of the
// keys.
func (n *namedLicenses) hashesOf(x *lease.License) []string {
	if n.hashes[x] == nil {
		for _, file := range x.Files() {
			hash := Hash(file)
			n.hashes[x] = append(n.hashes[x], hash)
			if !slices.Contains(n.known, hash) {
				n.toSend = append(n.toSend, string(file))
			}
		}
	}
	return n.hashes[x]
}
