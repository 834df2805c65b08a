package rpc

import (
	"net/http"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestAPIStoresANoteWithItsTenantAndAuthor(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.post(t, "/v1/notes", `{"key":"ends/cad","text":"ordered","keep_ms":60000}`)
	got := a.get(t, "/v1/notes?tenant=default")
	if got.str(t, "notes", 0, "text") != "ordered" || got.str(t, "notes", 0, "author") != "anonymous@127.0.0.1" {
		t.Errorf("notes: %s", got.text)
	}
	if got := a.get(t, "/v1/notes?tenant=lab"); strings.Contains(got.text, "ordered") {
		t.Errorf("notes of another tenant: %s", got.text)
	}
	wantRefusal(t, a.post(t, "/v1/notes", `{"key":"k","keep_ms":"18446744073709551615"}`), http.StatusBadRequest, lease.Invalid, "400 days")
}
