package gate

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/rpc/client"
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
	if client.ReasonOf(err) == client.Unauthenticated {
		c.reloadToken()
	}
	return err
}

// NewStream implements grpc.ClientConnInterface. The gate uses no streams.
func (*clusterConn) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

// reloadToken connects again if the access token has changed. After an error, it keeps the old connection, whose
// failures the gate already reports.
func (c *clusterConn) reloadToken() {
	c.mu.Lock()
	defer c.mu.Unlock()
	cfg, err := config.Load(c.app.ConfigFile, c.app.LookupEnv, c.app.Flags)
	if err != nil || cfg.Client.Token == c.token {
		return
	}
	cfg.UseNodeTLS()
	conn, err := cli.DialCluster(cfg.Client, c.app.RequestTimeout())
	if err != nil {
		return
	}
	if c.conn != nil {
		c.conn.Close()
	}
	c.conn, c.token = conn, cfg.Client.Token
}
