package rpc

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestClientLearnsTheOwnerOfAReservationOnlyIfTheSiteShowsHolders(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	admin := node.createToken(t, access.Token{Role: access.Admin})
	ann := node.createToken(t, access.Token{Role: access.Client, User: "ann"})
	zoltan := node.createToken(t, access.Token{Role: access.Client, User: "zoltan"})
	reserve := lease.Rule{Kind: lease.RuleReserve, Feature: "mesh", Who: lease.Subject{Type: lease.SubjectUser, Name: "zoltan"}, Seats: 1}
	applyTo(t, node, lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: []lease.Rule{reserve}}})

	post := func(path, body string) func(string) string {
		return func(token string) string { return a.post(t, path, body, "Authorization", "Bearer "+token).text }
	}
	pipelined := func(r *pb.CheckoutRequest) func(string) string {
		return func(token string) string {
			stream, err := pb.NewSeatsClient(a.dial(t)).Pipeline(withToken(t.Context(), token))
			if err == nil {
				err = stream.Send(&pb.PipelineRequest{Calls: []*pb.PipelineCall{checkoutCall(1, r)}})
			}
			if err != nil {
				t.Fatal(err)
			}
			response, err := stream.Recv()
			if err != nil {
				t.Fatal(err)
			}
			return protojson.Format(response)
		}
	}
	for name, ask := range map[string]func(token string) string{
		"status":                     func(token string) string { return a.getAs(t, token, "/v1/status").text },
		"checkout":                   post("/v1/checkout", `{"feature":"mesh","user":"ann"}`),
		"partial checkout":           post("/v1/checkout", `{"items":[{"feature":"cad"},{"feature":"mesh"}],"partial":true,"user":"ann","host":"h"}`),
		"preview":                    post("/v1/preview", `{"feature":"mesh","user":"ann"}`),
		"pipelined checkout":         pipelined(&pb.CheckoutRequest{Feature: "mesh", User: "ann"}),
		"pipelined partial checkout": pipelined(&pb.CheckoutRequest{Items: []*pb.Item{{Feature: "cad"}, {Feature: "mesh"}}, Partial: true, User: "ann", Host: "h"}),
	} {
		for _, c := range []struct {
			who, token        string
			showHolders, want bool
		}{{"a client", ann, false, false}, {"a client with show_holders", ann, true, true}, {"an admin", admin, false, true}} {
			a.SetClientSettings(auth.ClientSettings{ShowHolders: c.showHolders})
			if got := ask(c.token); strings.Contains(got, "zoltan") != c.want || !strings.Contains(got, "reserved_for") {
				t.Errorf("%s of %s: %s", name, c.who, got)
			}
			a.post(t, "/v1/kill", `{"user":"ann"}`, "Authorization", "Bearer "+admin)
		}
	}

	a.SetClientSettings(auth.ClientSettings{})
	if got := a.getAs(t, zoltan, "/v1/status").text; !strings.Contains(got, `"who":"zoltan"`) {
		t.Errorf("the owner does not see the reservation: %s", got)
	}
	if got := a.getAs(t, ann, "/v1/status").text; !strings.Contains(got, `"who":"","seats":1,"of":0`) {
		t.Errorf("a colleague does not see the number of reserved seats: %s", got)
	}
}

func TestClientsOwnDenialsDoNotNameTheOwnerOfAReservation(t *testing.T) {
	denials := &pb.DenialsResponse{Denials: []*pb.Denial{
		{Reason: string(lease.ReservedForOthers), Rule: new("reserve 1 seat for user zoltan")},
		{Reason: string(lease.Excluded), Rule: new("exclude user ann")},
	}}
	client := auth.Caller{Token: &access.Token{Role: access.Client, User: "ann"}}
	if err := client.Redact(denials); err != nil || denials.Denials[0].Rule != nil || denials.Denials[1].Rule == nil {
		t.Errorf("%v (%v)", denials, err)
	}
}
