package license

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// MaxRequestBytes limits the size of a license request, including any email text around it.
	MaxRequestBytes = 1 << 20
	keyPrefix       = lease.ClusterKeyPrefix
)

// KeyName formats a cluster's public key for the "cluster" line of a license. The result ends with a checksum, so that
// a vendor cannot sign a license for a key that was copied incorrectly.
func KeyName(public ed25519.PublicKey) string {
	raw := binary.BigEndian.AppendUint32(bytes.Clone(public), crc32.ChecksumIEEE(public))
	return keyPrefix + base64.RawURLEncoding.EncodeToString(raw)
}

// ParseKeyName is the inverse of KeyName.
func ParseKeyName(name string) (public ed25519.PublicKey, ok bool) {
	raw, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(name, keyPrefix))
	if err != nil || len(raw) < ed25519.PublicKeySize || KeyName(raw[:ed25519.PublicKeySize]) != name {
		return nil, false
	}
	return raw[:ed25519.PublicKeySize], true
}

// ClusterName returns the value to compare with the "cluster" line of a license. If the license is bound to a key and
// the cluster has a key, the result is the cluster's key. Otherwise the result is the cluster's ID.
func ClusterName(line, id, key string) string {
	if strings.HasPrefix(line, keyPrefix) && key != "" {
		return key
	}
	return id
}

// Request writes the text that a customer sends to a vendor to get a license for one cluster.
func Request(keyName, clusterID string) []byte {
	return fmt.Appendf(nil, "seatkeeper-request/1\n# License request for cluster %s. This file contains no secrets.\n"+
		"# The vendor runs: seatkeeper license sign DOCUMENT --for THIS-FILE\ncluster: %s\n", clusterID, keyName)
}

// MachineRequest writes the text that a user sends to a vendor to get a license for one machine.
func MachineRequest(code, vendor string) []byte {
	return fmt.Appendf(nil, "seatkeeper-request/1\n# License request for one machine, for vendor %s. This file contains no secrets.\n"+
		"# The vendor runs: seatkeeper license sign DOCUMENT --for THIS-FILE\n%s: %s\n", vendor, machineKey, code)
}

func requestText(request []byte) (string, error) {
	if len(request) > MaxRequestBytes {
		return "", failf(TooLarge, "the request is larger than %d bytes: keep only the output of seatkeeper license request", MaxRequestBytes)
	}
	return plaintext.Unicode(request), nil
}

var machineWord = lazyregexp.New(`\b` + machinePrefix + `[\w-]{10,}`)

// machineCodesIn finds the machine codes in a text. It includes damaged ones, so that they are reported instead of
// skipped. Unlike a phrase such as "machine-independent", a code has capital letters or its full length.
func machineCodesIn(text string) (codes []string) {
	for _, found := range machineWord().FindAllStringSubmatch(text, -1) {
		if word := found[0]; word != strings.ToLower(word) || len(word) == machineCodeLen {
			codes = append(codes, word)
		}
	}
	return codes
}

// HasMachineCode reports whether a text contains a machine code, even a damaged one.
func HasMachineCode(text string) bool { return len(machineCodesIn(text)) > 0 }

// requestedKey finds the cluster key in a license request, even if a mail program has quoted the line or wrapped it
// after the colon.
var requestedKey = lazyregexp.New(`cluster:\W*(` + keyPrefix + `[\w-]*)`)

// ParseRequest extracts the cluster's key name from a license request. The request may be quoted in an email or
// saved as UTF-16. Errors are of type *Error, with the code BadSyntax or TooLarge.
func ParseRequest(request []byte) (keyName string, err error) {
	text, err := requestText(request)
	if err != nil {
		return "", err
	}
	for _, found := range requestedKey().FindAllStringSubmatch(text, -1) {
		if _, ok := ParseKeyName(found[1]); !ok {
			return "", failf(BadSyntax, "the key in the request is damaged or truncated: ask the customer to send it again as an attachment")
		}
		if keyName != "" && keyName != found[1] {
			return "", failf(BadSyntax, "the request contains the keys of two clusters: keep only the one that the license is for")
		}
		keyName = found[1]
	}
	if keyName == "" {
		return "", failf(BadSyntax, "the request has no line \"cluster: %s...\" and no machine code: ask the customer for the output of seatkeeper license request", keyPrefix)
	}
	return keyName, nil
}

// checkClusterKey rejects a damaged cluster key, because no cluster could use the signed license.
func checkClusterKey(l *lease.License) error {
	if _, ok := ParseKeyName(l.Cluster); !ok && strings.HasPrefix(l.Cluster, keyPrefix) {
		return failf(BadSyntax, "the key in the cluster line is damaged or truncated: copy it again from the customer's request")
	}
	return nil
}
