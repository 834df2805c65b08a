package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestAProxyWithoutGRPCIsNotMistakenForAnOldNode(t *testing.T) {
	err := status.Error(codes.Unimplemented, "unexpected HTTP status code received from server: 404 (Not Found)")
	if got := StatusOf(err); got.TooOld || !got.Failure.NotGRPC {
		t.Errorf("got %+v", got)
	}
}

func TestErrorSuggestsTheWaitFlagOnlyIfWaitingCanHelp(t *testing.T) {
	for _, c := range []struct {
		reason              lease.Reason
		final, waited, want bool
	}{
		{reason: lease.NoSeats, want: true},
		{reason: lease.MaxReached, want: true},
		{reason: lease.ReservedForOthers, want: true},
		{reason: lease.NoSeats, waited: true},
		{reason: lease.MaxReached, waited: true},
		{reason: lease.MaxReached, final: true},
		{reason: lease.Overloaded},
	} {
		cmd := &cobra.Command{}
		cmd.Flags().Duration("wait", 0, "")
		cmd.Flags().Lookup("wait").Changed = c.waited
		err := Refusal(c.reason, "denied", c.final)
		if OfferWait(cmd, err); strings.Contains(err.Error(), "wait") != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
