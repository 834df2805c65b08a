package license

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"regexp"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// MaxRequestBytes bounds a request with the mail around it.
	MaxRequestBytes = 1 << 20
	// keyPrefix sets a cluster's key apart from its id, which is hexadecimal.
	keyPrefix = "key-"
)

// KeyName writes the public half of a cluster key as it stands in the cluster line. It ends with a
// checksum, so that no licence is signed for a key that was copied wrongly.
func KeyName(public ed25519.PublicKey) string {
	raw := binary.BigEndian.AppendUint32(bytes.Clone(public), crc32.ChecksumIEEE(public))
	return keyPrefix + base64.RawURLEncoding.EncodeToString(raw)
}

// ParseKeyName reads what KeyName wrote.
func ParseKeyName(name string) (public ed25519.PublicKey, ok bool) {
	raw, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(name, keyPrefix))
	if err != nil || len(raw) < ed25519.PublicKeySize || KeyName(raw[:ed25519.PublicKeySize]) != name {
		return nil, false
	}
	return raw[:ed25519.PublicKeySize], true
}

// ClusterName picks what the cluster line of a licence is compared with: the cluster's key if the line
// names a key and the cluster has one, else its id.
func ClusterName(line, id, key string) string {
	if strings.HasPrefix(line, keyPrefix) && key != "" {
		return key
	}
	return id
}

// Request writes the text that a customer sends to a vendor to get a licence for one cluster.
func Request(keyName, clusterID string) []byte {
	return fmt.Appendf(nil, "seatkeeper-request/1\n# Of cluster %s. Nothing in it is secret.\n"+
		"# The vendor runs: seatkeeper license sign DOCUMENT --for THIS-FILE\ncluster: %s\n", clusterID, keyName)
}

// requestedKey finds the key whatever a mail program put before the line, or where it broke it.
var requestedKey = regexp.MustCompile(`cluster:\W*(` + keyPrefix + `[\w-]*)`)

// ParseRequest finds the name of the cluster's key in a request, which may be quoted in a mail or saved
// as UTF-16. An error is a *Error: BadSyntax or TooLarge.
func ParseRequest(request []byte) (keyName string, err error) {
	if len(request) > MaxRequestBytes {
		return "", failf(TooLarge, "the request is larger than %d bytes: keep only what seatkeeper license request printed", MaxRequestBytes)
	}
	// The line is ASCII, to which UTF-16 of either byte order only adds zeros.
	text := strings.ReplaceAll(string(request), "\x00", "")
	for _, found := range requestedKey.FindAllStringSubmatch(text, -1) {
		if _, ok := ParseKeyName(found[1]); !ok {
			return "", failf(BadSyntax, "the key in the request is damaged or cut off: ask the customer for it again, as an attachment")
		}
		if keyName != "" && keyName != found[1] {
			return "", failf(BadSyntax, "the request has the keys of two clusters: keep the one that the licence is for")
		}
		keyName = found[1]
	}
	if keyName == "" {
		return "", failf(BadSyntax, "the request has no line \"cluster: %s...\": ask the customer for the output of seatkeeper license request", keyPrefix)
	}
	return keyName, nil
}

// SignFor signs a document for the cluster of a request, whose key takes the place of "any" in the
// cluster line. Its errors are those of ParseRequest and Sign, and WrongCluster if the document names
// another cluster.
func SignFor(document, request []byte, signerKey string) ([]byte, error) {
	key, err := ParseRequest(request)
	if err != nil {
		return nil, err
	}
	text, err := normalise(document)
	if err != nil {
		return nil, err
	}
	l, err := parse(text)
	if err != nil {
		return nil, err
	}
	if l.Cluster != "" && l.Cluster != key {
		return nil, failf(WrongCluster, "the document names cluster %s, the request %s: write \"cluster: any\" to have it filled in", l.Cluster, key)
	}
	before, rest, _ := strings.Cut(text, "\ncluster:")
	_, after, _ := strings.Cut(rest, "\n")
	return Sign([]byte(before+"\ncluster: "+key+"\n"+after), signerKey)
}

// checkClusterKey keeps a licence from being signed that no cluster could use.
func checkClusterKey(l *lease.Licence) error {
	if _, ok := ParseKeyName(l.Cluster); !ok && strings.HasPrefix(l.Cluster, keyPrefix) {
		return failf(BadSyntax, "the key in the cluster line is damaged or cut off: copy it again from the customer's request")
	}
	return nil
}
