package seats

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

func TestReturningABorrowedSeatAcceptsAFeatureNameThatContainsAColon(t *testing.T) {
	seats := []*client.BorrowedSeat{{}, {}}
	seats[0].Claims.Feature, seats[1].Claims.Feature = "tool", "tool:2"
	for word, want := range map[string]string{"tool": "tool", "tool:3": "tool", "tool:2": "tool:2", "tool:2:": "tool:2", "tool:2:1.0": "tool:2"} {
		if got := featuresToReturn([]string{word}, seats); len(got) != 1 || !got[want] {
			t.Errorf("%s means %v, want %s", word, got, want)
		}
	}
}

func TestFeatureNameFormattedAsACLIArgumentParsesBackUnchanged(t *testing.T) {
	for _, feature := range []string{"cad", "cad/pro", "a:b", "tool:2", "tool:"} {
		if items, err := ParseItems([]string{view.ItemWord(feature, "")}, 1); err != nil || items[0].Feature != feature || items[0].Version != "" {
			t.Errorf("%s is read back as %v, %v", feature, items, err)
		}
	}
}

func TestRefusalOfALongFeatureNameStatesTheLimit(t *testing.T) {
	if _, err := ParseItems([]string{strings.Repeat("x", 128)}, 1); err != nil {
		t.Errorf("a name at the limit is refused: %v", err)
	}
	_, err := ParseItems([]string{strings.Repeat("x", 129)}, 1)
	if err == nil || !strings.Contains(err.Error(), "129 bytes long, but the limit is 128") {
		t.Errorf("got %v, want the length and the limit", err)
	}
}
