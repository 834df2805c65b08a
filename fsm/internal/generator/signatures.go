package generator

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// ClusterKey is the key to which bound licenses are bound.
const ClusterKey = lease.ClusterKeyPrefix + "c"

// KeyID returns the ID of one of a vendor's keys, which are numbered from 1.
func KeyID(vendor string, key int) string { return fmt.Sprintf("%s+%08x", vendor, key) }

// Signed returns the file that has a document and the signature of one key. The signature is not valid, because the
// ledger reads only which key made it.
func Signed(document, vendor string, key int) []byte {
	signature := base64.StdEncoding.EncodeToString([]byte{0, 0, 0, byte(key), 's', 'i', 'g'})
	return fmt.Appendf(nil, "%s\n\n%s%s %s\n", document, lease.SignatureMark, vendor, signature)
}

// Signature returns the document of a license and the ID of the key that signed it, which is empty if it is not signed.
func Signature(l lease.License) (document, keyID string) {
	document, line, signed := strings.Cut(string(l.Text), "\n\n"+lease.SignatureMark+l.Vendor+" ")
	signature, err := base64.StdEncoding.DecodeString(line)
	if !signed || err != nil {
		return document, ""
	}
	return document, KeyID(l.Vendor, int(signature[3]))
}

// A signedFile is a license with the document that its signatures cover.
type signedFile struct {
	license  lease.License
	document string
}

// sign signs a new license file, and may bind it to the cluster.
func (g *Generator) sign(t *tenant, l *lease.License) {
	if g.r.OneIn(3) {
		l.Cluster = ClusterKey
	}
	document := fmt.Sprint("file ", len(t.files))
	l.Text = Signed(document, l.Vendor, proptest.Pick(g.r, 1, 1, 1, 2))
	t.files = append(t.files, signedFile{*l, document})
}

// signAgain installs a recent file with the signature of any key. If the same document is installed, that adds a
// second signature. Otherwise it returns to a file that has been replaced, revoked or removed.
func (g *Generator) signAgain(t *tenant) lease.Command {
	if len(t.files) == 0 {
		return nil
	}
	file := proptest.Pick(g.r, t.files[max(0, len(t.files)-4):]...)
	file.license.Text = Signed(file.document, file.license.Vendor, g.r.Between(1, 3))
	return lease.InstallLicense{License: file.license, Replace: g.r.OneIn(2), By: "root"}
}

// accept returns the licenses that a program accepts.
func (g *Generator) accept() (a lease.Accept) {
	a.Variant = proptest.Pick(g.r, g.variants...)
	if g.r.OneIn(2) {
		a.Keys = proptest.Pick(g.r, "acme", "beta", KeyID("acme", 1), KeyID("acme", 2), KeyID("acme", 3)+" "+KeyID("beta", 1))
	}
	a.Bound = g.r.OneIn(5)
	return a
}
