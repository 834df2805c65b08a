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
	// deflated begins metadata that are compressed because their JSON is too long. Older builds read
	// plain JSON only, so that is sent wherever it fits.
	deflated = "z"
	// maxInflated bounds such JSON: two addresses of the longest kind and all else take under 1 KiB.
	maxInflated = 2 << 10
)

// encodeMeta refuses what memberlist would panic on.
func encodeMeta(m Member) ([]byte, error) {
	meta, err := json.Marshal(m)
	if err != nil || len(meta) <= memberlist.MetaMaxSize {
		return meta, err
	}
	packed := bytes.NewBufferString(deflated)
	w, _ := flate.NewWriter(packed, flate.BestCompression) // neither the level nor a buffer fails
	_, _ = w.Write(meta)
	_ = w.Close()
	if packed.Len() > memberlist.MetaMaxSize || len(meta) > maxInflated {
		return nil, fmt.Errorf("name and addresses of this node do not fit into the %d bytes of gossip: advertise the same host for API and Raft, or a shorter one", memberlist.MetaMaxSize)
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

// CheckFits refuses a name and addresses that gossip could not carry once all other fields are
// filled. Their stand-ins repeat no character, so real values compress no worse.
func CheckFits(name, raftAddress, apiAddress string) error {
	_, err := encodeMeta(Member{ID: name + "-ABCDEFGH", Name: name, RaftAddress: raftAddress, APIAddress: apiAddress,
		Expect: 7, Founded: true, DiskLow: true, DiskFull: true, Recoveries: 98,
		ClusterID: "IJKLMNOPQRSTUVWX", Lineage: "YZ!#$%()", Founders: "0123456789abcdef", Run: "*+/;=?@^"})
	return err
}
