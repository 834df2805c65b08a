package rpc

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// routeResult is the result of a call over one route, which is either gRPC or a JSON route.
type routeResult struct {
	routeName string
	forbidden bool
	text      string
}

// callAllRoutes makes a call over gRPC and over each JSON route of its method.
func (a *api) callAllRoutes(t *testing.T, conn *grpc.ClientConn, m protoreflect.MethodDescriptor, token string, fields map[string]any) []routeResult {
	t.Helper()
	body, _ := json.Marshal(fields)
	req := newRequest(t, m).(proto.Message)
	if err := protojson.Unmarshal(body, req); err != nil {
		t.Fatal(err)
	}
	reply, _ := newReply(fullName(m))
	stream, err := conn.NewStream(withToken(t.Context(), token), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, fullName(m))
	if err == nil {
		_ = stream.SendMsg(req)
		_ = stream.CloseSend()
		err = stream.RecvMsg(reply)
	}
	all := []routeResult{{fullName(m), status.Code(err) == codes.PermissionDenied, fmt.Sprint(reply, err)}}
	rule := regexp.MustCompile(`(?s)selector: ` + string(m.FullName()) + `\b.*?(selector|\z)`).FindString(readText(t, "proto/gateway.yaml"))
	for _, route := range regexp.MustCompile(`(get|post|put|delete): "?(/[\w/-]+)(\{)?`).FindAllStringSubmatch(rule, -1) {
		verb, path, sent := strings.ToUpper(route[1]), route[2]+strings.ReplaceAll(route[3], "{", "job"), string(body)
		if verb == http.MethodGet || verb == http.MethodDelete {
			query := url.Values{}
			for name, value := range fields {
				query.Set(name, fmt.Sprint(value))
			}
			path, sent = path+"?"+query.Encode(), ""
		}
		got := a.call(t, verb, path, sent, "Authorization", "Bearer "+token)
		all = append(all, routeResult{verb + " " + path, got.status == http.StatusForbidden, got.text})
	}
	return all
}

// The test calls every API method on each of its routes, with tokens of several roles that are scoped to the tenant lab. The
// requests include every identifier and secret that could have leaked from the default tenant.
func TestTenantScopedTokenCannotReachAnotherTenantOnAnyRoute(t *testing.T) {
	a := startBorrowAPI(t)
	id, secret, held := a.checkout(t, "cad", "hidden-user")
	rawID, _ := hex.DecodeString(id)
	borrowed := a.post(t, "/v1/borrow", `{"feature":"van","user":"hidden-user","host":"ws1","term_ms":"3600000"}`)
	a.post(t, "/v1/bookings", `{"id":"job","feature":"cad","user":"hidden-user","for_ms":60000}`)
	a.post(t, "/v1/notes", `{"key":"k","text":"hidden-note","keep_ms":60000}`)
	a.post(t, "/v1/prices", `{"prices":[{"vendor":"acme","feature":"hidden-price","price":1}]}`)
	a.post(t, "/v1/products", `{"products":[{"vendor":"acme","name":"hidden-product","features":["cad"]}]}`)
	admin := "Bearer " + a.node.createToken(t, access.Token{Role: access.Admin})
	conn := a.dial(t)

	routes := map[string]bool{}
	for _, role := range []access.Role{access.Client, access.Viewer, access.Operator, access.Vendor, access.Admin} {
		token := a.node.createToken(t, access.Token{Role: role, Tenant: "lab"})
		for _, m := range allAPIMethods() {
			rule := auth.Rules[fullName(m)]
			for _, c := range []struct {
				fields map[string]any
				// foreign is true if the request contains another tenant's name or secrets, so the server must refuse it. If
				// foreign is false, the response must contain none of that tenant's data.
				foreign bool
			}{
				{map[string]any{}, false},
				{map[string]any{"feature": "cad"}, false},
				{map[string]any{"lease_id": borrowed.str(t, "lease", "id")}, false},
				{map[string]any{"lease_ids": []string{held.str(t, "leases", 0, "id")}}, false},
				{map[string]any{"lease_id": held.str(t, "leases", 0, "id"), "fencing_token": held.str(t, "leases", 0, "fencing_token")}, false},
				{map[string]any{"tenant": lease.DefaultTenant}, true},
				{map[string]any{"session_id": id, "session_secret": secret, "incarnation": 9}, true},
				{map[string]any{"session_ids": rawID, "session_secrets": []byte(secret)}, true},
				{map[string]any{"token": borrowed.str(t, "token")}, true},
			} {
				fits := !rule.Open
				for name := range c.fields {
					fits = fits && m.Input().Fields().ByName(protoreflect.Name(name)) != nil
				}
				if !fits {
					continue
				}
				want := c.foreign || rule.Wide || !rule.Allows(role)
				for _, got := range a.callAllRoutes(t, conn, m, token, c.fields) {
					if path, _, _ := strings.Cut(got.routeName, "?"); path != fullName(m) {
						routes[path] = true
					}
					if got.forbidden != want || strings.Contains(got.text, "hidden-") || strings.Contains(got.text, "2026.0") {
						t.Errorf("%s as %s with %.60v: want it forbidden: %v; got %s", got.routeName, role, c.fields, want, got.text)
					}
				}
			}
		}
	}
	if len(routes) < 40 {
		t.Errorf("only %d JSON routes were tried", len(routes))
	}

	for tenant, want := range map[string]lease.Reason{"lab": lease.Forbidden, lease.DefaultTenant: ""} {
		stream, err := pb.NewSeatsClient(conn).Pipeline(withToken(t.Context(), a.node.createToken(t, access.Token{Role: access.Client, Tenant: tenant})))
		if err != nil {
			t.Fatal(err)
		}
		renew := &pb.PipelineCall_Renew{Renew: &pb.RenewRequest{SessionId: id, SessionSecret: secret, Incarnation: 1}}
		if err := stream.Send(&pb.PipelineRequest{Calls: []*pb.PipelineCall{{Of: renew}}}); err != nil {
			t.Fatal(err)
		}
		if r, err := stream.Recv(); err != nil || r.Answers[0].GetProblem().GetReason() != string(want) {
			t.Errorf("a streamed heartbeat with a token of %s: %v, %v; want reason %q", tenant, r, err, want)
		}
	}
	leases := a.call(t, "GET", "/v1/leases", "", "Authorization", admin)
	if leases.str(t, "leases", 0, "state") != "active" || leases.str(t, "leases", 1, "state") != "borrowed" {
		t.Errorf("the other tenant's leases afterwards: %s", leases.text)
	}
	if bookings := a.call(t, "GET", "/v1/bookings", "", "Authorization", admin); !strings.Contains(bookings.text, "hidden-user") {
		t.Errorf("its bookings afterwards: %s", bookings.text)
	}
}
