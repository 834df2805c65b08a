package rpc

import (
	"net/http"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestPricesAreSetListedAndRemoved(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.post(t, "/v1/prices", `{"prices":[{"vendor":"acme","feature":"cad","price":1234.56},{"vendor":"acme","feature":"free","price":0}]}`)
	a.post(t, "/v1/prices", `{"tenant":"lab","prices":[{"vendor":"acme","feature":"sim","price":0.07}]}`)
	want := func(path string, count int, texts ...string) {
		t.Helper()
		got := strings.ReplaceAll(a.get(t, path).text, " ", "")
		for _, text := range texts {
			if !strings.Contains(got, text) || strings.Count(got, `"vendor"`) != count {
				t.Errorf("%s: want %d prices and %s, got %s", path, count, text, got)
			}
		}
	}
	want("/v1/prices", 3, `"price":1234.56`, `"price":0}`, `"price":0.07`)
	want("/v1/prices?tenant=lab", 1, `"feature":"sim"`)
	a.post(t, "/v1/prices", `{"prices":[{"vendor":"acme","feature":"cad"}]}`)
	want("/v1/prices?tenant=default", 1, `"feature":"free"`)

	for _, price := range []string{"1.005", "-1", "1e11", `"NaN"`, `"Infinity"`} {
		got := a.post(t, "/v1/prices", `{"prices":[{"vendor":"acme","feature":"cad","price":`+price+`}]}`)
		wantRefusal(t, got, http.StatusBadRequest, lease.Invalid, "two decimal places")
	}
	got := a.post(t, "/v1/prices", `{"prices":[{"tenant":"lab","vendor":"acme","feature":"cad","price":1}]}`)
	wantRefusal(t, got, http.StatusBadRequest, lease.Invalid, "names the tenant")
}
