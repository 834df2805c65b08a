package gateway

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"strconv"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// problemBody is the JSON body of every error response. Code is the name of the gRPC code.
type problemBody struct {
	Code         string `json:"code"`
	Message      string `json:"message"`
	Reason       string `json:"reason"`
	Final        bool   `json:"final"`
	RetryAfterMs uint32 `json:"retry_after_ms"`
	// Position and Session are set for a queued request. Session is the session that the queued request belongs to.
	Position uint32          `json:"position,omitempty"`
	Session  *problemSession `json:"session,omitempty"`
	// Ticket is set if the request has an entry in the wait queue, even if it then failed for another reason.
	Ticket uint64 `json:"ticket,omitempty,string"`
	Detail string `json:"detail,omitempty"`
	Rule   string `json:"rule,omitempty"`
}

type problemSession struct {
	ID          string `json:"id"`
	Secret      string `json:"secret,omitempty"`
	HeartbeatMs uint32 `json:"heartbeat_ms"`
}

// WriteProblem writes an error response in JSON.
func WriteProblem(w http.ResponseWriter, httpStatus int, code codes.Code, p *pb.Problem) {
	h := w.Header()
	h.Set("Content-Type", "application/json")
	if p.GetRetryAfterMs() > 0 {
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(float64(p.GetRetryAfterMs())/1000))))
	}
	if httpStatus == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", `Bearer realm="seatkeeper"`)
	}
	body := problemBody{Code: apierror.CodeName(code), Message: p.GetMessage(), Reason: p.GetReason(),
		Final: p.GetFinal(), RetryAfterMs: p.GetRetryAfterMs(), Position: p.GetPosition(), Ticket: p.GetTicket(),
		Detail: p.GetDetail(), Rule: p.GetRule()}
	if s := p.GetSession(); s != nil {
		body.Session = &problemSession{s.GetId(), s.GetSecret(), s.GetHeartbeatMs()}
	}
	text, _ := JsonCodec{}.Marshal(body)
	w.WriteHeader(httpStatus)
	_, _ = w.Write(text)
}

// WriteError writes a call's error as JSON. If the error says which node is the leader, WriteError writes a redirect
// instead.
func WriteError(w http.ResponseWriter, r *http.Request, err error) {
	st := status.Convert(err)
	problem := apierror.ProblemOf(st)
	httpStatus := runtime.HTTPStatusFromCode(st.Code())
	if form, ok := apierror.Forms[lease.Reason(problem.GetReason())]; ok && st.Code() != codes.Canceled {
		httpStatus = form.HTTP
	}
	if _, to := apierror.Details(st); to.GetLeaderAddress() != "" {
		scheme := "http"
		if conn := listener.PeerOf(r.Context()); conn != nil && conn.Secure {
			scheme = "https"
		}
		httpStatus = http.StatusTemporaryRedirect // 307 makes the client repeat the method and body
		w.Header().Set("Location", scheme+"://"+to.GetLeaderAddress()+r.URL.RequestURI())
		w.Header().Set("X-Seatkeeper-Leader", to.GetLeader())
	}
	WriteProblem(w, httpStatus, st.Code(), problem)
}

// RoutingError responds to a request with an unknown path or an unsupported method.
func RoutingError(_ context.Context, mux *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, httpStatus int) {
	if r.Context().Value(methodProbeKey{}) != nil {
		return
	}
	switch httpStatus {
	case http.StatusNotFound:
		WriteProblem(w, httpStatus, codes.NotFound, apierror.InvalidProblem(fmt.Sprintf("no such path: %.200q", r.URL.Path)))
	case http.StatusMethodNotAllowed:
		if mux != nil {
			w.Header().Set("Allow", allowed(mux, r))
		}
		WriteProblem(w, httpStatus, codes.Unimplemented, apierror.InvalidProblem(fmt.Sprintf("%.20s is not allowed on %.200q", r.Method, r.URL.Path)))
	default:
		WriteProblem(w, http.StatusBadRequest, codes.InvalidArgument, apierror.InvalidProblem("the request line is not valid"))
	}
}
