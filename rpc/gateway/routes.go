package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// NewRoutes returns a handler for the routes in proto/gateway.yaml. The handler turns each request into a gRPC call on
// the given connection.
func NewRoutes(conn grpc.ClientConnInterface) (http.Handler, error) {
	api := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, JsonCodec{}),
		runtime.SetQueryParameterParser(&queryParser{}),
		runtime.WithErrorHandler(func(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
			WriteError(w, r, err)
		}),
		runtime.WithRoutingErrorHandler(RoutingError),
		runtime.WithMiddlewares(answerMethodProbe, rejectMisplacedFields, dropUnprintableHeaders, resumeForCall, hideWriteErrors),
		runtime.WithIncomingHeaderMatcher(passedHeader),
		runtime.WithOutgoingHeaderMatcher(func(string) (string, bool) { return "", false }),
		runtime.WithDisablePathLengthFallback(), // do not treat a form POST as a GET
		runtime.WithDisableHTTPMethodOverride(),
		runtime.WithWriteContentLength(),
		runtime.WithForwardResponseOption(claimResponse),
	)
	ctx := context.Background()
	return headAsGet(api), errors.Join(
		pb.RegisterSeatsHandlerClient(ctx, api, seatsClient{pb.NewSeatsClient(conn)}),
		pb.RegisterClusterHandlerClient(ctx, api, pb.NewClusterClient(conn)),
		pb.RegisterAccessHandlerClient(ctx, api, pb.NewAccessClient(conn)),
		pb.RegisterSignInHandlerClient(ctx, api, pb.NewSignInClient(conn)),
		pb.RegisterBorrowingHandlerClient(ctx, api, pb.NewBorrowingClient(conn)),
		pb.RegisterHistoryHandlerClient(ctx, api, pb.NewHistoryClient(conn)),
		pb.RegisterPoliciesHandlerClient(ctx, api, pb.NewPoliciesClient(conn)),
		pb.RegisterQueueHandlerClient(ctx, api, pb.NewQueueClient(conn)),
		pb.RegisterDiagnosisHandlerClient(ctx, api, pb.NewDiagnosisClient(conn)),
		pb.RegisterMembershipHandlerClient(ctx, api, pb.NewMembershipClient(conn)),
		pb.RegisterTenantsHandlerClient(ctx, api, pb.NewTenantsClient(conn)),
		pb.RegisterNotesHandlerClient(ctx, api, pb.NewNotesClient(conn)),
		pb.RegisterMirrorsHandlerClient(ctx, api, pb.NewMirrorsClient(conn)),
		pb.RegisterDebugLogsHandlerClient(ctx, api, pb.NewDebugLogsClient(conn)),
		pb.RegisterTrustHandlerClient(ctx, api, pb.NewTrustClient(conn)),
		pb.RegisterPricesHandlerClient(ctx, api, pb.NewPricesClient(conn)),
	)
}

// OneSlash removes extra leading slashes from a path such as "//v1/status". Clients send these paths when their base
// URL ends in a slash. Without this fix, ServeMux would send a redirect with an HTML page, which curl would print as if
// it were the result.
func OneSlash(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "//") && r.URL.RawPath == "" {
			r = r.Clone(r.Context())
			r.URL.Path = "/" + strings.TrimLeft(r.URL.Path, "/")
		}
		next.ServeHTTP(w, r)
	})
}

// passedHeader selects the HTTP headers that become gRPC metadata. The gateway adds Authorization and
// X-Forwarded-For by itself.
func passedHeader(name string) (string, bool) {
	for _, known := range []string{auth.ForwardKey, "traceparent", "tracestate"} {
		if strings.EqualFold(name, known) {
			return known, true
		}
	}
	return "", false
}

// dropUnprintableHeaders removes the header values that cannot become gRPC metadata. grpc-gateway would skip them too,
// but it would also write an error to the log, so any caller could flood the log.
func dropUnprintableHeaders(next runtime.HandlerFunc) runtime.HandlerFunc {
	unprintable := func(value string) bool {
		return strings.ContainsFunc(value, func(c rune) bool { return c < ' ' || c > '~' })
	}
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		for name, values := range r.Header {
			if _, passed := passedHeader(name); passed && slices.ContainsFunc(values, unprintable) {
				r = r.Clone(r.Context())
				r.Header[name] = slices.DeleteFunc(r.Header[name], unprintable)
			}
		}
		next(w, r, params)
	}
}

// hideWriteErrors keeps grpc-gateway from logging an error for each client that disconnects before its response.
func hideWriteErrors(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		next(quietWriter{w}, r, params)
	}
}

type quietWriter struct{ http.ResponseWriter }

func (w quietWriter) Write(p []byte) (int, error) {
	_, _ = w.ResponseWriter.Write(p) // the response is written in one piece, so nothing is left to stop
	return len(p), nil
}

func (w quietWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// methodProbeKey marks an internal request that only tests whether a path supports an HTTP method. See allowed.
type methodProbeKey struct{}

// answerMethodProbe intercepts the internal requests that test whether a path supports an HTTP method. It reports a
// match without running the handler.
func answerMethodProbe(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		if yes, ok := r.Context().Value(methodProbeKey{}).(*bool); ok {
			*yes = true
			return
		}
		next(w, r, params)
	}
}

// rejectMisplacedFields refuses POST and PUT requests that have a query string, and DELETE requests with fields in the
// body. If the query string were silently ignored, "kill?dry_run=true" would really revoke leases.
func rejectMisplacedFields(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		if r.URL.RawQuery != "" && (r.Method == http.MethodPost || r.Method == http.MethodPut) {
			name, _, _ := strings.Cut(r.URL.RawQuery, "=")
			WriteProblem(w, http.StatusBadRequest, codes.InvalidArgument, apierror.InvalidProblem(fmt.Sprintf("%.40q is in the query string, but a %s request takes its fields in the JSON body",
				name, r.Method)))
			return
		}
		if r.Method == http.MethodDelete && hasFields(r.Body) { // ignoring a tenant in the body would delete in another tenant
			WriteProblem(w, http.StatusBadRequest, codes.InvalidArgument,
				apierror.InvalidProblem("a DELETE request takes its fields in the query string, not in the body"))
			return
		}
		next(w, r, params)
	}
}

// hasFields reports whether a request body begins with a JSON object that is not empty.
func hasFields(body io.Reader) bool {
	d := json.NewDecoder(io.LimitReader(body, MaxBody))
	first, _ := d.Token()
	return first == json.Delim('{') && d.More()
}

// allowed returns the Allow header for a path. The router does not expose its routes, so this function sends it a test
// request for each HTTP method.
func allowed(mux *runtime.ServeMux, r *http.Request) string {
	var list []string
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete} {
		yes := false
		ask := r.Clone(context.WithValue(r.Context(), methodProbeKey{}, &yes))
		ask.Method = method
		mux.ServeHTTP(nil, ask)
		if yes {
			list = append(list, method)
		}
	}
	if slices.Contains(list, http.MethodGet) {
		list = append(list, http.MethodHead) // see headAsGet
	}
	return strings.Join(list, ", ")
}

// headAsGet serves HEAD wherever GET is served, as HTTP requires. net/http still omits the response body, because it
// sees the original HEAD request.
func headAsGet(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead {
			r = r.Clone(r.Context())
			r.Method = http.MethodGet
		}
		next.ServeHTTP(w, r)
	})
}

// ReadOnly refuses all methods except GET and HEAD.
func ReadOnly(next http.Handler) http.Handler { return Only(next, http.MethodGet, http.MethodHead) }

// Only refuses all methods except the given ones.
func Only(next http.Handler, methods ...string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !slices.Contains(methods, r.Method) {
			w.Header().Set("Allow", strings.Join(methods, ", "))
			RoutingError(r.Context(), nil, nil, w, r, http.StatusMethodNotAllowed)
			return
		}
		next.ServeHTTP(w, r)
	})
}
