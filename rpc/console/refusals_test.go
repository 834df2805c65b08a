package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestErrorsAreSentAsHTTP200OnlyToTheDashboard(t *testing.T) {
	for _, c := range []struct {
		name, method, mark string
		code               int
		want               int
		told               string
	}{
		{"curl", "GET", "", 503, 503, ""},
		{"the dashboard", "GET", "1", 503, 200, "503"},
		{"the dashboard without a token", "GET", "1", 401, 200, "401"},
		{"the dashboard, success", "GET", "1", 200, 200, ""},
		{"the dashboard, not modified", "GET", "1", 304, 304, ""},
		{"a write by the dashboard", "POST", "1", 503, 200, "503"},
		{"a write by curl", "POST", "", 403, 403, ""},
	} {
		api := Refusals(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.code)
			fmt.Fprint(w, "why")
		}))
		r := httptest.NewRequest(c.method, "http://node:7800/v1/leases", nil)
		if c.mark != "" {
			r.Header.Set(Header, c.mark)
		}
		w := httptest.NewRecorder()
		api.ServeHTTP(w, r)
		if w.Code != c.want || w.Header().Get(StatusHeader) != c.told || w.Body.String() != "why" {
			t.Errorf("%s: %d, %q, %q, want %d and %q", c.name, w.Code, w.Header().Get(StatusHeader), w.Body, c.want, c.told)
		}
		if c.told != "" && w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%s: the error response may be cached", c.name)
		}
	}
}
