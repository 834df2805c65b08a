package lease

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
)

// Package license verifies signatures before a license reaches the ledger. The ledger reads only which keys made them, in
// order to choose seats that a program will accept.

const (
	// MaxSignatures limits the keys that can sign one license, because a proof has a copy of the license for each.
	MaxSignatures = 4
	// SignatureMark begins each signature line of a license file. An empty line separates these lines from the document.
	SignatureMark = "\u2014 "
	// ClusterKeyPrefix distinguishes a cluster's key from its ID, which is hexadecimal.
	ClusterKeyPrefix = "key-"
)

// Provenance holds the properties of a license that decide which programs accept it.
type Provenance struct {
	// Keys lists the IDs of the keys that signed the license, sorted and separated by spaces.
	Keys string
	// Bound is true if the license is bound to a cluster's key.
	Bound bool
}

// Provenance returns who signed the license, and whether it is bound.
func (x *Licence) Provenance() Provenance {
	_, signatures := x.split()
	return Provenance{strings.Join(slices.Sorted(maps.Keys(signatures)), " "), strings.HasPrefix(x.Cluster, ClusterKeyPrefix)}
}

// split returns the signed document, including the empty line after it, and the signature lines by key ID.
func (x *Licence) split() (document []byte, signatures map[string][]byte) {
	at := bytes.LastIndex(x.Text, []byte("\n\n"+SignatureMark))
	if at < 0 {
		return x.Text, nil
	}
	signatures = map[string][]byte{}
	for line := range bytes.Lines(x.Text[at+2:]) {
		encoded := line[bytes.LastIndexByte(line, ' ')+1:]
		if hash, err := base64.StdEncoding.DecodeString(string(encoded[:min(8, len(encoded))])); err == nil && len(hash) >= 4 {
			signatures[x.Vendor+"+"+hex.EncodeToString(hash[:4])] = line
		}
	}
	return x.Text[:at+2], signatures
}

// Files returns one license file for each signature, because SDKs accept only files with a single signature.
func (x *Licence) Files() (files [][]byte) {
	document, signatures := x.split()
	if len(signatures) < 2 {
		return [][]byte{x.Text}
	}
	for _, key := range slices.Sorted(maps.Keys(signatures)) {
		files = append(files, slices.Concat(document, signatures[key]))
	}
	return files
}

// SameDocument reports whether two signed licenses differ at most in their signatures.
func (x *Licence) SameDocument(other *Licence) bool {
	mine, signatures := x.split()
	theirs, _ := other.split()
	return len(signatures) > 0 && bytes.Equal(mine, theirs)
}

// keepSignaturesOf adds the other keys' signatures from an installed copy of the same document.
func (x *Licence) keepSignaturesOf(installed *Licence) *Refusal {
	document, mine := x.split()
	_, all := installed.split()
	if all == nil {
		return nil
	}
	if maps.Copy(all, mine); len(all) > MaxSignatures {
		return refuse(Invalid, "license %s would have more than %d signatures; remove it first, and then install the files that your programs still need", x.ID, MaxSignatures)
	}
	if len(all) > len(mine) {
		x.Text = slices.Clone(document)
		for _, key := range slices.Sorted(maps.Keys(all)) {
			x.Text = append(x.Text, all[key]...)
		}
	}
	return nil
}

// partitionFor returns the partition of a license that is being installed. Licenses share a partition only if they have
// the same provenance. A license keeps its partition if it can, so that its running leases stay in its pools.
func (b *Book) partitionFor(x *Licence) uint32 {
	var own, highest uint32
	taken, provenance := map[uint32]bool{}, x.Provenance()
	var alike []uint32
	for _, other := range b.licencesOf(x.Tenant) {
		switch {
		case other.Vendor != x.Vendor:
		case other.ID == x.ID && other.Provenance() == provenance:
			return other.Partition
		case other.ID == x.ID:
			own = other.Partition
		case other.Provenance() == provenance:
			alike = append(alike, other.Partition)
		default:
			taken[other.Partition], highest = true, max(highest, other.Partition)
		}
	}
	if len(alike) > 0 {
		return slices.Max(alike)
	}
	if taken[own] {
		return highest + 1
	}
	return own
}
