package gate

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// clusterConn is the gate's connection to Seatkeeper. If the access token is rejected, clusterConn reads it again,
// because Kubernetes updates a mounted Secret without restarting the pod.
type clusterConn struct {
	app *cli.App

	mu    sync.RWMutex // calls hold the read lock, so that a connection is never closed under them
	conn  *cli.Conn
	token string
}

// Invoke implements grpc.ClientConnInterface.
func (c *clusterConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	c.mu.RLock()
	err := c.conn.Client.Invoke(ctx, method, request, response, options...)
	c.mu.RUnlock()
	if reason := client.ReasonOf(err); reason == client.Unauthenticated || reason == lease.Forbidden {
		c.reloadToken()
	}
	return err
}

// checkRole returns an error if the access token's role may not book seats. A read request cannot show that.
func (c *clusterConn) checkRole(ctx context.Context) error {
	me, err := pb.NewAccessClient(c).WhoAmI(ctx, &pb.WhoAmIRequest{})
	if err != nil {
		return err
	}
	// The role is empty if authentication is disabled, and can be unknown if the server is newer.
	if role, err := access.ParseRole(me.Role); err != nil || auth.Rules[pb.Queue_BookingHold_FullMethodName].Allows(role) {
		return nil
	}
	c.reloadToken()
	return fmt.Errorf("an access token with the role %s may not book seats: give the gate one with the role scheduler", me.Role)
}

// NewStream implements grpc.ClientConnInterface. The gate uses no streams.
func (*clusterConn) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

// reloadToken connects again if the access token has changed. After an error, it keeps the old connection, whose
// failures the gate already reports. A saved connection's token is left to the SDK, which ignores another cluster's.
func (c *clusterConn) reloadToken() {
	c.mu.Lock()
	defer c.mu.Unlock()
	cfg, err := c.app.LoadClientSettings(c.app.ConfigFile)
	if err != nil || cfg.Client.Token == c.token || cfg.Client.SavedIn != "" && !cfg.Client.OverridesSavedToken {
		return
	}
	conn, err := cli.DialCluster(cfg.Client, c.app.RequestTimeout())
	if err != nil {
		return
	}
	if c.conn != nil {
		c.conn.Close()
	}
	c.conn, c.token = conn, cfg.Client.Token
}
