package gateway

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc"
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

// goneClient is a response writer whose client has disconnected.
type goneClient struct {
	*httptest.ResponseRecorder
	writes int
}

func (c *goneClient) Write([]byte) (int, error) {
	c.writes++
	return 0, io.ErrClosedPipe
}

// emptyResponses answers every call with an empty message.
type emptyResponses struct{ grpc.ClientConnInterface }

func (emptyResponses) Invoke(context.Context, string, any, any, ...grpc.CallOption) error { return nil }

func TestClientThatDisconnectsCausesNoLogMessage(t *testing.T) {
	var log strings.Builder
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, &log))
	routes, err := NewRoutes(emptyResponses{})
	if err != nil {
		t.Fatal(err)
	}
	client := &goneClient{ResponseRecorder: httptest.NewRecorder()}
	routes.ServeHTTP(client, httptest.NewRequest(http.MethodGet, "/v1/status", nil))
	if client.Code != http.StatusOK || client.writes == 0 || log.Len() > 0 {
		t.Errorf("status %d after %d writes, with the log %q; want a successful call and an empty log", client.Code, client.writes, &log)
	}
}
