package rpc

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease/access"
)

func TestRevokingASignedInUserSaysWhatThatDoesNotEnd(t *testing.T) {
	a, _, _ := startAPIWithVendorKey(t, true)
	admin := []string{"Authorization", "Bearer " + a.node.createToken(t, access.Token{Role: access.Admin})}
	a.node.createToken(t, access.Token{Role: access.Client, Tenant: "default", User: "ann", Description: access.SignInDescription})
	if got := a.post(t, "/v1/tokens/revoke", `{"user":"ann"}`, admin...); !strings.Contains(got.str(t, "sign_in_note"), "identity provider") {
		t.Errorf("got %s", got.text)
	}
}
