package console

import (
	"encoding/json"
	"net/http"

	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
)

// The page asks the server to apply the rules and formats that the command line uses, so that it needs no copy of them.
// These requests read no state, and therefore need no access token.

// servePrice parses the price that a user has typed. A refusal has the status 200, because browsers log all others as errors.
func servePrice(w http.ResponseWriter, r *http.Request) {
	price, err := decode.PriceText(r.URL.Query().Get("text"))
	if err != nil {
		writeJSON(w, map[string]string{"refusal": err.Error()})
		return
	}
	writeJSON(w, map[string]float64{"price": price})
}

// serveLicenseRequest formats a license request.
func serveLicenseRequest(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	writeJSON(w, map[string]string{"request": string(license.Request(query.Get("cluster_key"), query.Get("cluster_id")))})
}

func writeJSON(w http.ResponseWriter, body any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // the page notices a lost response
}
