package rpc

import (
	"context"
	"net/http"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/console"
	"github.com/seatkeeper/seatkeeper/rpc/diagnosis"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// newHandler builds the handler for all HTTP requests. The handler passes API calls to the given gRPC connection.
func (s *Server) newHandler(conn grpc.ClientConnInterface) (http.Handler, error) {
	api, err := gateway.NewRoutes(conn)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	for path, handler := range s.handWrittenRoutes() {
		mux.Handle(path, handler)
	}
	s.handleNext(mux)
	mux.Handle("/", api)
	mux.Handle(console.Path, console.New(mux, s.stopping))
	mux.Handle("/{$}", gateway.ReadOnly(http.HandlerFunc(console.Redirect)))
	mux.Handle("/ui", gateway.ReadOnly(http.HandlerFunc(console.Redirect)))
	return gateway.Bounded(s.claimHTTP, s.rejectCrossSite(console.Refusals(gateway.OneSlash(gateway.ForwardByDefault(mux, s.ownAddress))))), nil
}

// handWrittenRoutes returns the API's routes that have no gRPC method, by path. proto/openapi.base.yaml describes them.
func (s *Server) handWrittenRoutes() map[string]http.Handler {
	metrics := s.withRole(auth.MetricsMethod, gateway.InTurns(promhttp.HandlerFor(s.cfg.Gatherer, promhttp.HandlerOpts{})))
	profile := s.withRole(pb.Diagnosis_Collect_FullMethodName, http.HandlerFunc(s.diagnosis.ServeProfile))
	backup := withMetadata(http.HandlerFunc(s.operator.serveHTTP))
	return map[string]http.Handler{
		"/livez":                         gateway.ReadOnly(http.HandlerFunc(s.livez)),
		"/readyz":                        gateway.ReadOnly(http.HandlerFunc(s.readyz)),
		"/v1/sys/health":                 gateway.ReadOnly(http.HandlerFunc(s.sysHealth)),
		"/metrics":                       gateway.ReadOnly(metrics),
		diagnosis.ProfilePath + "{name}": gateway.ReadOnly(profile),
		"/.well-known/jwks.json":         gateway.ReadOnly(http.HandlerFunc(s.serveJWKS)),
		"/v1/openapi.json":               gateway.ReadOnly(http.HandlerFunc(gateway.ServeOpenAPI)),
		"/v1/snapshot":                   gateway.Only(backup, http.MethodGet), // HEAD would create a backup only to discard it
		ticketKeysPath:                   gateway.Only(http.HandlerFunc(s.serveTicketKeys), http.MethodPost),
	}
}

// rejectCrossSite refuses cross-origin browser requests that would change state. Until authentication is enabled, it
// also checks the Host header, to protect against DNS rebinding.
func (s *Server) rejectCrossSite(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := console.CheckOrigin(r)
		if table, _ := s.cfg.Node.Access(); err == nil && !table.Enforced() {
			err = console.CheckHost(r)
		}
		if err != nil {
			gateway.WriteProblem(w, http.StatusForbidden, codes.PermissionDenied,
				&pb.Problem{Reason: string(lease.Forbidden), Final: true, Message: err.Error()})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// ownAddress returns the API address that this node advertises.
func (s *Server) ownAddress() string {
	for _, p := range s.cfg.Node.Peers() {
		if p.ID == s.cfg.Node.ID() {
			return p.APIAddress
		}
	}
	return ""
}

// withMetadata copies headers into gRPC metadata, so that HTTP-only endpoints can authenticate and forward like any
// other call.
func withMetadata(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(contextWithMetadata(r)))
	})
}

func contextWithMetadata(r *http.Request) context.Context {
	md := metadata.MD{}
	for _, key := range []string{"authorization", auth.ForwardKey, auth.ForwardedForKey} {
		md.Set(key, r.Header.Values(key)...)
	}
	return metadata.NewIncomingContext(r.Context(), md)
}

// withRole wraps a handler so that it requires the same permissions as the given API method.
func (s *Server) withRole(method string, next http.Handler) http.Handler {
	return withMetadata(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := s.auth.Authenticate(r.Context(), method, nil); err != nil {
			gateway.WriteError(w, r, s.errorStatus(err).Err())
			return
		}
		next.ServeHTTP(w, r)
	}))
}
