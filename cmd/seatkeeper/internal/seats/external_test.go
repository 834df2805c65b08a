package seats

import (
	"bytes"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestQueueTableListsTheUsersWaitingOnAThirdPartyServer(t *testing.T) {
	var out bytes.Buffer
	table := cli.NewTable(&out)
	drawExternalQueues(func(_ string, cells ...any) { table.Row(cells...) }, []*pb.ExternalQueue{{Mirror: "old", Key: &pb.ExternalKey{Server: "27000@lic1", Feature: "cad"},
		Waiters: []*pb.ExternalWaiter{{User: "eve", Host: "ws5", Version: "8.0", Count: 1}, {Count: 3}}}})
	const want = "1 cad:8.0 eve ws5 - unknown - queued on 27000@lic1 - 2 cad x3 unknown unknown - unknown - queued on 27000@lic1 -"
	if err := table.Flush(); err != nil || strings.Join(strings.Fields(out.String()), " ") != want {
		t.Errorf("%v\n%s", err, &out)
	}
}
