package tokens_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// tokenServer stores access tokens.
type tokenServer struct {
	pb.UnimplementedAccessServer

	mu     sync.Mutex
	tokens map[string]*pb.AccessToken
}

func (s *tokenServer) TokenCreate(_ context.Context, r *pb.TokenCreateRequest) (*pb.TokenCreateResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := &pb.AccessToken{Id: r.TokenId, Role: r.Role, Vendor: r.Vendor}
	s.tokens[x.Id] = x
	return &pb.TokenCreateResponse{Token: x}, nil
}

func (s *tokenServer) TokenList(context.Context, *pb.TokenListRequest) (*pb.TokenListResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := &pb.TokenListResponse{}
	for _, x := range s.tokens {
		list.Tokens = append(list.Tokens, x)
	}
	return list, nil
}

func TestTokenCreateScopesTheTokenToAVendorOrReportsWhyNot(t *testing.T) {
	for _, c := range []struct {
		flags  string
		stderr string
		listed string // the last column that "token list" prints; empty if no token may exist afterward
	}{
		{"--role vendor --vendor acme", "all tenants and vendor acme", "acme"},
		{"--role vendor --all-vendors", "role vendor for all tenants:", "-"},
		{"--role viewer --vendor acme", "--role vendor", ""},
		{"--role vendor --vendor=", "is empty", ""},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		s := grpc.NewServer()
		pb.RegisterAccessServer(s, &tokenServer{tokens: map[string]*pb.AccessToken{}})
		go func() { _ = s.Serve(l) }()
		t.Cleanup(s.Stop)
		env := map[string]string{"SEATKEEPER_ADDR": l.Addr().String()}

		code, secret, stderr := clitest.Run(t, env, strings.Fields("token create "+c.flags)...)
		if created := c.listed != ""; (code == 0) != created || (secret != "") != created || !strings.Contains(stderr, c.stderr) {
			t.Errorf("%s: exit code %d, output %q, message %q", c.flags, code, secret, stderr)
		}
		want := "DESCRIPTION VENDOR CREATED_BY"
		if c.listed != "" {
			want = "- " + c.listed + " -"
		}
		if _, list, _ := clitest.Run(t, env, "token", "list"); !strings.HasSuffix(strings.Join(strings.Fields(list), " "), want) {
			t.Errorf("%s: token list prints\n%s", c.flags, list)
		}
	}
}
