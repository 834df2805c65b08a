package gateway

import (
	"context"
	"errors"
	"fmt"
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

// NewRoutes serves the routes of proto/gateway.yaml by calls to conn.
func NewRoutes(conn grpc.ClientConnInterface) (http.Handler, error) {
	api := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, JsonCodec{}),
		runtime.SetQueryParameterParser(&queryParser{}),
		runtime.WithErrorHandler(func(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
			WriteError(w, r, err)
		}),
		runtime.WithRoutingErrorHandler(RoutingError),
		runtime.WithMiddlewares(onlyAsked, onlyBody),
		runtime.WithIncomingHeaderMatcher(passedHeader),
		runtime.WithOutgoingHeaderMatcher(func(string) (string, bool) { return "", false }),
		runtime.WithDisablePathLengthFallback(), // a form to a GET path is a mistake here
		runtime.WithDisableHTTPMethodOverride(),
		runtime.WithWriteContentLength(),
	)
	ctx := context.Background()
	return headAsGet(forwardByDefault(api)), errors.Join(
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
	)
}

// OneSlash takes "//v1/status", which an address that ends in a slash makes, for what is meant.
// ServeMux would answer with a redirect and a page of HTML, which curl takes for the answer.
func OneSlash(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "//") && r.URL.RawPath == "" {
			r = r.Clone(r.Context())
			r.URL.Path = "/" + strings.TrimLeft(r.URL.Path, "/")
		}
		next.ServeHTTP(w, r)
	})
}

// passedHeader names the HTTP headers that mean something to a call. Addresses in
// X-Forwarded-For are not among them.
func passedHeader(name string) (string, bool) {
	for _, known := range []string{auth.ForwardKey, "traceparent", "tracestate"} {
		if strings.EqualFold(name, known) {
			return known, true
		}
	}
	return "", false
}

// askedKey marks a request that only asks whether its method is allowed.
type askedKey struct{}

// onlyAsked says yes to those, in place of the call.
func onlyAsked(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		if yes, ok := r.Context().Value(askedKey{}).(*bool); ok {
			*yes = true
			return
		}
		next(w, r, params)
	}
}

// onlyBody refuses what stands behind the ? of a request whose parameters are its body: dropped in
// silence, "kill?dry_run=true" would kill.
func onlyBody(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		if r.URL.RawQuery != "" && (r.Method == http.MethodPost || r.Method == http.MethodPut) {
			name, _, _ := strings.Cut(r.URL.RawQuery, "=")
			WriteProblem(w, http.StatusBadRequest, codes.InvalidArgument, apierror.InvalidProblem(fmt.Sprintf("%.40q stands behind the ? of the address: %s takes it in the JSON body", name, r.Method)))
			return
		}
		next(w, r, params)
	}
}

// allowed lists the methods of a path, which the mux tells nobody.
func allowed(mux *runtime.ServeMux, r *http.Request) string {
	var list []string
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete} {
		yes := false
		ask := r.Clone(context.WithValue(r.Context(), askedKey{}, &yes))
		ask.Method = method
		if mux.ServeHTTP(nil, ask); yes {
			list = append(list, method)
		}
	}
	if slices.Contains(list, http.MethodGet) {
		list = append(list, http.MethodHead) // see headAsGet
	}
	return strings.Join(list, ", ")
}

// headAsGet answers HEAD wherever GET is answered, as HTTP wants it; net/http leaves out the
// body by the request that it has read itself.
func headAsGet(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead {
			r = r.Clone(r.Context())
			r.Method = http.MethodGet
		}
		next.ServeHTTP(w, r)
	})
}

// ReadOnly refuses all methods but GET and HEAD.
func ReadOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			RoutingError(r.Context(), nil, nil, w, r, http.StatusMethodNotAllowed)
			return
		}
		next.ServeHTTP(w, r)
	})
}
