package doctor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// checkConfig checks the config file of this host's node and the files that it refers to.
func (d *Doctor) checkConfig(ctx context.Context) {
	l := d.Server
	var bad *config.Error
	if errors.As(l.Check(), &bad) {
		d.badConfig(bad)
	} else {
		d.ok("config", l.Name, "%s is valid: node %s of cluster %s", l.File, l.Name, l.ClusterName)
	}
	if l.Gossip.Key != "" || len(l.Gossip.Keys) > 0 {
		d.checkMode("config/mode", l.File, "the gossip key is in it")
	}
	if l.TLS.Key != "" {
		d.checkMode("tls/mode", l.TLS.Key, "it is the private key of this node")
	}
	d.checkCertificate()
	for _, e := range []struct{ key, address string }{
		{"api.advertise", l.API.Advertise}, {"raft.advertise", l.Raft.Advertise}, {"gossip.advertise", l.Gossip.Advertise}} {
		if e.address != "" {
			d.checkName(ctx, e.key, e.address, true)
		}
	}
	for _, j := range l.Join {
		d.checkName(ctx, "join", j, false)
	}
}

// badConfig reports each error in the config file with its line and column.
func (d *Doctor) badConfig(c *config.Error) {
	for _, p := range c.Problems {
		d.Fail("config", "", p.Line(c.File), fmt.Sprintf("put it right; seatkeeper config validate %s shows the place", c.File))
	}
}

// checkMode reports a secret file that other users of this host can read. Group read access is allowed, because the
// packages install the config as root:seatkeeper with mode 0640.
func (d *Doctor) checkMode(check, file, why string) {
	info, err := os.Stat(file)
	switch {
	case err != nil:
		d.Fail(check, "", fmt.Sprintf("%s: %s", file, files.Message(err)), "put the file there, readable by the user that the server runs as")
	case runtime.GOOS == "windows":
	case info.Mode().Perm()&0o007 != 0:
		d.Fail(check, "", fmt.Sprintf("%s may be read by everybody on this host (mode %04o): %s", file, info.Mode().Perm(), why), "chmod 600 "+file+", and replace the secret if others have accounts here")
	case info.Mode().Perm()&0o020 != 0:
		d.warn(check, "", fmt.Sprintf("%s may be written by its group (mode %04o)", file, info.Mode().Perm()), "chmod 600 "+file)
	default:
		d.ok(check, "", "%s may be read by its owner (mode %04o)", file, info.Mode().Perm())
	}
}

// checkCertificate runs the same checks on the node's certificate as the server does at startup. It also checks the
// host names and upcoming expiry dates, which the server does not.
func (d *Doctor) checkCertificate() {
	t := d.Server.TLS
	if t.Cert == "" {
		return
	}
	const again = "seatkeeper tls cert create NAME --host HOST in the folder of the CA"
	pair, err := tls.LoadX509KeyPair(t.Cert, t.Key)
	if err != nil {
		d.Fail("tls/files", d.Server.Name, fmt.Sprintf("tls.cert %s and tls.key %s: %s", t.Cert, t.Key, files.Message(err)), "the two must be of one pair, and readable here")
		return
	}
	d.checkDates("tls/dates", d.Server.Name, "the certificate in "+t.Cert, pair.Leaf, "seatkeeper tls cert renew NAME in the folder of the CA, put the files in place, key first, and systemctl reload seatkeeper")
	for _, ca := range certs.ReadCertificates(t.CA) {
		d.checkDates("tls/dates", d.Server.Name, "the CA certificate in "+t.CA, ca, "make a new CA and let all trust both for a while (runbook, Rotate certificates and keys)")
	}
	roots, err := certs.ReadRoots(t.CA)
	if err != nil {
		d.Fail("tls/files", d.Server.Name, err.Error(), "put the CA certificate of the cluster there")
		return
	}
	o := x509.VerifyOptions{Roots: roots, Intermediates: certs.Rest(&pair), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}, CurrentTime: timeWithinValidity(pair.Leaf, d.Now())}
	if _, err := pair.Leaf.Verify(o); err != nil {
		d.Fail("tls/chain", d.Server.Name, fmt.Sprintf("the certificate in %s is not signed by the CA in %s", t.Cert, t.CA), again+"; all nodes need the same CA")
		return
	}
	if pair.Leaf.VerifyHostname(t.NodeName()) != nil {
		d.Fail("tls/name", d.Server.Name, fmt.Sprintf("the certificate in %s does not name %s: other nodes refuse it", t.Cert, t.NodeName()), again+" (never --client for a node)")
	}
	host, _, _ := net.SplitHostPort(config.Advertised(d.Server.API.Bind, d.Server.API.Advertise))
	if !config.IsWildcard(host) && pair.Leaf.VerifyHostname(host) != nil {
		d.Fail("tls/name", d.Server.Name, fmt.Sprintf("the certificate in %s is not for %s, which clients are sent to: it names %s", t.Cert, host, certNames(pair.Leaf)), "seatkeeper tls cert create NAME --host "+host+" in the folder of the CA")
	}
}

// checkName resolves the host name of an address in the config. If own is true, the name should resolve to an address
// of this host.
func (d *Doctor) checkName(ctx context.Context, key, address string, own bool) {
	host, _, err := net.SplitHostPort(address)
	if err != nil || net.ParseIP(host) != nil && !own {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupHost(ctx, host)
	switch {
	case err != nil:
		d.Fail("name", d.Server.Name, fmt.Sprintf("%s: the name %s does not resolve on this host", key, host), "put it into DNS or /etc/hosts on all nodes, or write an address")
	case own && !slices.ContainsFunc(found, isOwnAddress):
		d.warn("name", d.Server.Name, fmt.Sprintf("%s: %s is %s, which is no address of this host", key, host, strings.Join(found, ", ")), "right only behind a NAT or a load balancer; else write this host's address")
	case net.ParseIP(host) == nil:
		d.ok("name", d.Server.Name, "%s: %s is %s", key, host, strings.Join(found, ", "))
	}
}

func isOwnAddress(ip string) bool {
	list, err := net.InterfaceAddrs()
	if err != nil {
		return true
	}
	at := net.ParseIP(ip)
	return slices.ContainsFunc(list, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && (n.IP.Equal(at) || at.IsLoopback())
	})
}

// checkOwnDisk checks the local data directory if the local node did not respond, because a full disk may be the
// reason that it is down.
func (d *Doctor) checkOwnDisk(ctx context.Context) {
	if d.Server == nil || slices.ContainsFunc(d.nodes(), func(v *Visit) bool { return v.Who.Name == d.Server.Name }) {
		return
	}
	dir := d.Server.DataDir
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		d.warn("disk", d.Server.Name, fmt.Sprintf("data_dir %s is not there: the node has never run here, or has lost it", dir), "an empty node joins as a new one: the runbook, A node is lost")
		return
	}
	t := d.TryDir(ctx, dir)
	low := d.Server.Disk.Low().Lacks(t.Free, t.Total)
	p := &pb.DiskProbe{Dir: dir, FreeBytes: t.Free, TotalBytes: t.Total, NearlyFull: &low, Fsyncs: uint32(len(t.Syncs))}
	if n := len(t.Syncs); n > 0 {
		p.FsyncMedianUs, p.FsyncMaxUs = uint64(t.Syncs[n/2].Microseconds()), uint64(t.Syncs[n-1].Microseconds())
	}
	if t.Err != nil {
		p.Error = t.Err.Error()
	}
	d.checkDisk(d.Server.Name, p)
}

var tryDir = cluster.TryDir
