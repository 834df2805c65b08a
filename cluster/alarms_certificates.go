package cluster

import (
	"crypto/x509"
	"maps"
	"slices"
	"time"
)

// CertificateEnd is the expiry of a certificate that a member uses.
type CertificateEnd struct {
	Node string // the member's server ID
	Use  string // "node", "api" or "ca"
	End  time.Time
}

// SetCertificates records the certificates whose expiry needs a person's attention, by their use. The node tells the
// other members when they expire.
func (n *Node) SetCertificates(byUse map[string][]*x509.Certificate) { n.faults.setCertificates(byUse) }

func (f *faults) setCertificates(byUse map[string][]*x509.Certificate) {
	ends := map[string][]int64{}
	for use, list := range byUse {
		for _, c := range list {
			ends[use] = append(ends[use], c.NotAfter.Unix())
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.certificates = ends
}

func (f *faults) ownCertificates() map[string][]int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.certificates
}

// CertificateEnds returns the expiries of this node's certificates, and of those that the other members last reported.
func (n *Node) CertificateEnds() []CertificateEnd { return n.faults.certificateEnds() }

func (f *faults) certificateEnds() (list []CertificateEnd) {
	f.mu.Lock()
	defer f.mu.Unlock()
	byNode := map[string]map[string][]int64{}
	for id, answer := range f.said {
		byNode[id] = answer.Certificates
	}
	byNode[f.node.id] = f.certificates
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		for _, use := range slices.Sorted(maps.Keys(byNode[id])) {
			for _, end := range byNode[id][use] {
				list = append(list, CertificateEnd{Node: id, Use: use, End: time.Unix(end, 0)})
			}
		}
	}
	return list
}
