//go:build linux

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// expensiveRequest is a request of less than 1 MiB that takes many times its size to decode. Its path is a JSON route, or
// empty for a gRPC checkout.
type expensiveRequest struct {
	name, path string
	body       []byte
}

func expensiveRequests(t *testing.T) []expensiveRequest {
	items := func(n int) []byte { return []byte(`{"items":[` + strings.Repeat("{},", n) + "{}]}") }
	policy := func(text string) []byte {
		body, err := json.Marshal(map[string]string{"text": text})
		if err != nil {
			t.Fatal(err)
		}
		return body
	}
	var rules strings.Builder
	for i := range 4000 {
		fmt.Fprintf(&rules, "  - {feature: draw, user: user%d, seats: 1}\n", i)
	}
	return []expensiveRequest{
		{"1 MiB of empty items in JSON", "/v1/checkout", items(340_000)},
		{"60,000 empty items in JSON", "/v1/checkout", items(60_000)},
		{"1 MiB of empty items in gRPC", "", bytes.Repeat([]byte{0x22, 0}, 520_000)},
		{"150,000 empty items in gRPC", "", bytes.Repeat([]byte{0x22, 0}, 150_000)},
		{"a policy of 4,000 rules", "/v1/policy/check", policy("max:\n" + rules.String())},
		{"a policy of 130,000 members", "/v1/policy/check", policy("groups:\n- name: g\n  members: [" + strings.Repeat("a,", 130_000) + "a]\n")},
	}
}

// send returns the reason for which the request was refused, or "ok".
func (r expensiveRequest) send(ctx context.Context, web *http.Client, url string, conn *grpc.ClientConn) string {
	if r.path == "" {
		err := conn.Invoke(ctx, pb.Seats_Checkout_FullMethodName, &r.body, new([]byte), grpc.ForceCodec(rawCodec{}))
		return apierror.ProblemOf(status.Convert(err)).GetReason()
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url+r.path, bytes.NewReader(r.body))
	if err != nil {
		return err.Error()
	}
	response, err := web.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		_, _ = io.Copy(io.Discard, response.Body)
		return "ok"
	}
	var problem errorResponse
	if err := json.NewDecoder(response.Body).Decode(&problem); err != nil {
		return err.Error()
	}
	return problem.Reason
}

func TestFloodOfExpensiveRequestsUsesBoundedMemoryAndSparesOtherTenants(t *testing.T) {
	skipIfShort(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 100, longTTLProfile)))
	target := s.leader(t)
	conn, err := grpc.NewClient(target.API, grpc.WithTransportCredentials(credentials.NewTLS(s.tlsConfig())))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	callers := []struct {
		name, token string
		allowed     []string
	}{
		{"without a token", "", []string{"unauthenticated"}},
		// A policy check that gets its turn just before its deadline fails like any read that has timed out.
		{"with a tenant's token", s.newToken(t, "--role", "manager", "--tenant", "loud"), []string{"ok", "invalid", "overloaded", "not_leader"}},
	}
	before := s.memoryMiB(t, target)
	for _, caller := range callers {
		web := s.httpClient(caller.token, nil)
		ctx := t.Context()
		if caller.token != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+caller.token)
		}
		for _, request := range expensiveRequests(t) {
			var mu sync.Mutex
			results := map[string]int{}
			var all sync.WaitGroup
			for range 64 {
				all.Go(func() {
					result := request.send(ctx, web, s.url(target), conn)
					mu.Lock()
					defer mu.Unlock()
					results[result]++
				})
			}
			checkouts := 0
			for answered := 0; answered < 64; checkouts++ {
				s.mustCheckoutAs(t, "cad", fmt.Sprint("quiet-", checkouts))()
				mu.Lock()
				answered = 0
				for _, n := range results {
					answered += n
				}
				mu.Unlock()
			}
			all.Wait()
			grown := s.memoryMiB(t, target) - before
			t.Logf("%s %s: %v, beside %d checkouts; the node has grown by %d MiB", request.name, caller.name, results, checkouts, grown)
			for result := range results {
				if !slices.Contains(caller.allowed, result) {
					t.Errorf("%s %s: got %q, want one of %v", request.name, caller.name, result, caller.allowed)
				}
			}
			if grown >= floodMemory {
				t.Fatalf("after %s %s, the node has grown by %d MiB, want less than %d", request.name, caller.name, grown, floodMemory)
			}
		}
	}
}
