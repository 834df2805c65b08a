package rpc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Everything that a node stores derives from the commands that it proposes.
func TestAccessTokenPassedAsANameIsNeverProposed(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	token := access.Text([access.IDBytes]byte{1}, [access.SecretBytes]byte{2})
	check := func(what string, send func()) {
		before := node.commands()
		send()
		var proposed string
		node.set(func() { proposed = fmt.Sprintf("%+v", node.proposed[before:]) })
		if strings.Contains(proposed, token) || !strings.Contains(proposed, "skt_(hidden)") {
			t.Errorf("%s proposed %.600s", what, proposed)
		}
	}
	for _, c := range []struct{ path, body string }{
		{"/v1/checkout", `{"feature":"cad","user":"TOKEN"}`},
		{"/v1/checkout", `{"feature":"cad","user":"ann","project":"Bearer TOKEN"}`},
		{"/v1/checkout", `{"feature":"cad","user":"ann","host":"TOKEN","instance_id":"TOKEN"}`},
		{"/v1/checkout", `{"feature":"TOKEN","user":"ann"}`},
		{"/v1/checkout", `{"items":[{"feature":"cad"},{"feature":"TOKEN"}],"user":"ann"}`},
		{"/v1/borrow", `{"feature":"cad","user":"TOKEN","host":"h","term_ms":3600000}`},
		{"/v1/bookings", `{"id":"job","feature":"cad","for_ms":60000,"user":"TOKEN"}`},
		{"/v1/policy", `{"policy":{"groups":[{"name":"g","members":["TOKEN"]}]}}`},
	} {
		check(c.path+" "+c.body, func() { a.post(t, c.path, strings.ReplaceAll(c.body, "TOKEN", token)) })
	}
	check("a pipeline", func() {
		p := a.openPipeline(t)
		p.send(checkoutCall(1, &pb.CheckoutRequest{Feature: "cad", User: token}))
		p.nextResponse()
	})
}
