package server

import (
	"encoding/base64"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/jointoken"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxSharedFile limits a file that a joining node receives. A bundle of all public CAs is smaller.
const maxSharedFile = 1 << 20

// enrollment implements manage.Enrollment with the node's current certificates and settings.
type enrollment struct {
	node     *cluster.Node
	keys     *certs.Files
	settings func() *config.Loaded
}

func (e *enrollment) Target() (*pb.JoinTarget, error) {
	ca, err := e.keys.Authority()
	if err != nil {
		return nil, err
	}
	l := e.settings()
	target := jointoken.Target(ca.Signer, &l.Config, e.node.GossipKeys())
	for _, p := range e.node.Peers() {
		if p.APIAddress != "" && !slices.Contains(target.Addresses, p.APIAddress) {
			target.Addresses = append(target.Addresses, p.APIAddress)
		}
	}
	return target, nil
}

// WhyNewNodeWaits implements manage.Enrollment.
func (e *enrollment) WhyNewNodeWaits(name string) string { return e.node.WhyNewNodeWaits(name) }

func (e *enrollment) Settings() (*pb.JoinResponse, error) {
	ca, err := e.keys.Authority()
	if err != nil {
		return nil, err
	}
	l := e.settings()
	addresses := append(e.node.GossipAddresses(), config.Advertised(l.Gossip.Bind, l.Gossip.Advertise))
	r := &pb.JoinResponse{CaCertificates: string(ca.Certificates), CaKey: string(ca.Key), ClusterName: l.ClusterName,
		GossipAddresses: slices.Compact(slices.Sorted(slices.Values(addresses))), Voters: uint32(e.node.VotersForNewNode()), RaftTimeout: l.Raft.Timeout,
		TrustedKeys: l.TrustedKeys, TrustedProxies: l.TrustedProxies, ClientCerts: l.TLS.ClientCerts, BindUser: l.TLS.BindUser, CertLifetime: l.TLS.CertLifetime}
	for _, key := range e.node.GossipKeys() {
		r.GossipKeys = append(r.GossipKeys, base64.StdEncoding.EncodeToString(key))
	}
	r.SharedSettings = l.SharedSettings()
	r.SharedFiles = map[string][]byte{}
	for key, path := range l.SharedFiles() {
		// If the file cannot be read, the joining node reports that it is missing.
		if data, err := fileio.ReadLimited(*path, maxSharedFile); err == nil {
			r.SharedFiles[key] = data
		}
	}
	return r, nil
}
