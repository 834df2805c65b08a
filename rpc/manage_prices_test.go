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
	want("/v1/prices", 3, `"price":1234.56`, `"price":0,`, `"price":0.07`)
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

func TestPurchasedProductsCanBeSetListedAndRemoved(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	const suite = `{"vendor":"acme","name":"Design Suite","features":["cad"],"seats":5,"price":12.5,"renewal":"2027-03-31"}`
	listed := func() string { return strings.ReplaceAll(a.get(t, "/v1/products").text, " ", "") }
	a.post(t, "/v1/products", `{"dry_run":true,"products":[`+suite+`]}`)
	if strings.Contains(listed(), "Design") {
		t.Errorf("a dry run stored %s", listed())
	}
	a.post(t, "/v1/products", `{"products":[`+suite+`]}`)
	a.post(t, "/v1/products", `{"from":"2100-01-01T00:00:00Z","products":[{"vendor":"acme","name":"Design Suite","features":["cad"],"seats":9}]}`)
	for _, want := range []string{`"renewal":"2027-03-31","seats":5,"price":12.5`, `{"from":"2100-01-01T00:00:00Z","value":9,"current":false,"ended":false}`} {
		if !strings.Contains(listed(), want) {
			t.Errorf("want %s in %s", want, listed())
		}
	}
	const other = `"products":[{"vendor":"acme","name":"B","features":`
	for body, want := range map[string]string{
		other + `["a"],"seats":1},{"vendor":"acme","name":"B","features":["b"],"seats":1}]`:           "different features",
		other + `["a"],"seats":1},{"vendor":"acme","name":"B","features":["a"]}]`:                     "cannot be added up",
		other + `["a"],"seats":1},{"vendor":"acme","name":"B","features":["a"],"seats":1,"price":1}]`: "cannot be added up",
		other + `["a"],"seats":2},{"vendor":"acme","name":"B","features":["a"],"seats":-1}]`:          "must be between",
		other + `["sim"],"renewal":"31.3.2027"}]`:                                                     "must be a date",
		other + `["sim"],"price":1.005}]`:                                                             "two decimal places",
		other + `["sim"],"tenant":"lab"}]`:                                                            "names the tenant",
		`"from":"1970-01-01T00:00:00Z",` + other + `["sim"]}]`:                                        "later than 1970",
	} {
		wantRefusal(t, a.post(t, "/v1/products", "{"+body+"}"), http.StatusBadRequest, lease.Invalid, want)
	}
	a.post(t, "/v1/products/remove", `{"vendor":"acme","name":"Design Suite"}`)
	if strings.Contains(listed(), "Design") {
		t.Errorf("after the removal: %s", listed())
	}
}

func TestOrdersOfOneProductAreAddedUp(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	const order = `{"vendor":"acme","name":"CAD","features":["cad"],`
	a.post(t, "/v1/products", `{"products":[`+order+`"seats":5,"price":1400,"renewal":"2027-09-30"},`+
		order+`"seats":10,"price":1300,"renewal":"2027-03-31"},`+order+`"seats":5,"price":1300}]}`)
	const want = `"renewal":"2027-03-31","seats":20,"price":1325,`
	if got := strings.ReplaceAll(a.get(t, "/v1/products").text, " ", ""); !strings.Contains(got, want) {
		t.Errorf("want %s in %s", want, got)
	}
}

func TestPriceOrProductThatHasEndedCanBeEnteredAgainOnTheSameDay(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	want := func(path, text string, listed bool) {
		t.Helper()
		if got := strings.ReplaceAll(a.get(t, path).text, " ", ""); strings.Contains(got, text) != listed {
			t.Errorf("%s: want %s: %v, got %s", path, text, listed, got)
		}
	}
	const cad = `"vendor":"acme","feature":"cad"`
	a.post(t, "/v1/prices", `{"prices":[{`+cad+`,"price":4000}]}`)
	a.post(t, "/v1/prices/end", `{`+cad+`,"dry_run":true}`)
	want("/v1/prices", "cad", true)
	a.post(t, "/v1/prices/end", `{`+cad+`}`)
	want("/v1/prices", "cad", false)
	want("/v1/prices?include_ended=true", `"value":4000`, true)
	a.post(t, "/v1/prices", `{"prices":[{`+cad+`,"price":500}]}`)
	want("/v1/prices", `"price":500`, true)
	want("/v1/prices", `"value":4000`, false) // it was the first price, and was corrected on its first day

	const suite = `"vendor":"acme","name":"Suite"`
	a.post(t, "/v1/products", `{"products":[{`+suite+`,"features":["cad"],"seats":2},{`+suite+`,"features":["cad"],"seats":3,"named":true}]}`)
	a.post(t, "/v1/products/end", `{`+suite+`}`)
	want("/v1/products", "Suite", false)
	a.post(t, "/v1/products", `{"products":[{`+suite+`,"features":["cad"]}]}`)
	want("/v1/products", `"seats":5`, true)
	want("/v1/products", `"named":true`, true)
	wantRefusal(t, a.post(t, "/v1/products/end", `{"vendor":"acme"}`), http.StatusBadRequest, lease.Invalid, "product name")
}
