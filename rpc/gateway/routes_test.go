package gateway

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc/grpclog"
)

func TestRequestHeaderWithUnprintableCharactersCausesNoLogMessage(t *testing.T) {
	var log strings.Builder
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, &log))
	routes, err := NewRoutes(NewInProcess(nil))
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequest(http.MethodGet, "/v1/status", nil)
	r.Header.Set("X-Seatkeeper-Forward", "é")
	r.Header.Set("Traceparent", "a\tb")
	routes.ServeHTTP(httptest.NewRecorder(), r)
	if log.Len() > 0 {
		t.Errorf("the request was logged: %s", &log)
	}
}
