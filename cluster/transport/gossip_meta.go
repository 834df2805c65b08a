package transport

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"fmt"
	"io"

	"github.com/hashicorp/memberlist"
)

const (
	// deflated is the prefix of metadata that was compressed because its JSON is too long.
	deflated = "z"
	// maxInflated limits the size of decompressed metadata. Even with two addresses of maximum length, the JSON is
	// under 1 KiB.
	maxInflated = 2 << 10
)

// encodeMeta encodes gossip metadata. Oversized metadata causes an error here, because memberlist would panic on it.
func encodeMeta(m Member) ([]byte, error) {
	meta, err := json.Marshal(m)
	if err != nil || len(meta) <= memberlist.MetaMaxSize {
		return meta, err
	}
	packed := bytes.NewBufferString(deflated)
	w, _ := flate.NewWriter(packed, flate.BestCompression) // cannot fail with a valid level, and neither can writes to a buffer
	_, _ = w.Write(meta)
	_ = w.Close()
	if packed.Len() > memberlist.MetaMaxSize || len(meta) > maxInflated {
		return nil, fmt.Errorf("this node's name and addresses exceed the %d-byte limit of gossip metadata: advertise the same host name for the API and Raft, or use shorter names",
			memberlist.MetaMaxSize)
	}
	return packed.Bytes(), nil
}

func decodeMeta(meta []byte) (m Member, err error) {
	if packed, ok := bytes.CutPrefix(meta, []byte(deflated)); ok {
		if meta, err = io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(packed)), maxInflated)); err != nil {
			return m, err
		}
	}
	err = json.Unmarshal(meta, &m)
	return m, err
}

// CheckFits returns an error if the name and addresses would not fit in gossip metadata once all other fields are set.
// The check uses placeholders that have no repeated characters, so real values will compress at least as well.
func CheckFits(name, raftAddress, apiAddress string, tieBreaker bool) error {
	_, err := encodeMeta(Member{ID: name + "-ABCDEFGH", Name: name, RaftAddress: raftAddress, APIAddress: apiAddress,
		Expect: 7, Founded: true, DiskLow: true, DiskFull: true, TieBreaker: tieBreaker, Recoveries: 98,
		ClusterID: "IJKLMNOPQRSTUVWX", Lineage: "YZ!#$%()", Founders: "0123456789abcdef", Run: "*+/;=?@^"})
	return err
}
