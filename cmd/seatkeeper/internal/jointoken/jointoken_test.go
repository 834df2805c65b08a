package jointoken

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func sample(peerName string) Token {
	return Token{access.Text([access.IDBytes]byte{1, 2}, [access.SecretBytes]byte{3, 31: 4}),
		&pb.JoinTarget{CaSha256: bytes.Repeat([]byte{0xfe}, 32), GossipKeyId: "0a1b2c3d", PeerName: peerName, Addresses: []string{"node-1.example.com:7800", "[2001:db8::1]:7800"}}}
}

func TestJoinTokenSurvivesLineWrapping(t *testing.T) {
	for _, want := range []Token{sample("node.seatkeeper"), sample("nodes.example.com")} {
		text := want.Text()
		got, err := Parse(" " + text[:72] + "\r\n" + text[72:] + "\n")
		if err != nil || got.Access != want.Access || !proto.Equal(got.JoinTarget, want.JoinTarget) {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	}
}

func TestAlteredOrTruncatedJoinTokenIsRejected(t *testing.T) {
	text := sample("node.seatkeeper").Text()
	for i := range text {
		other := map[bool]string{true: "B", false: "A"}[text[i] == 'A']
		for _, damaged := range []string{text[:i], text[:i] + text[i+1:], text[:i] + other + text[i+1:]} {
			if _, err := Parse(damaged); err == nil || strings.Contains(err.Error(), text[8:24]) {
				t.Errorf("%s: %v", damaged, err)
			}
		}
	}
}
