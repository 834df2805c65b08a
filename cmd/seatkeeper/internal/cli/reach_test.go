package cli

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// A client can find the cluster at a remembered address, although all configured ones refuse the connection.
func TestCommandGivesUpOnlyIfItsClientHasFoundNoServer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	a := &App{Stderr: io.Discard, Cfg: &config.Loaded{}}
	a.Cfg.Client.Addr = l.Addr().String()
	l.Close()

	for _, found := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, err := client.New(client.Config{CallTimeout: time.Second, Dial: func(context.Context, string) (net.Conn, error) {
				if !found {
					return nil, errors.New("connection refused")
				}
				here, there := net.Pipe()
				return here, there.Close()
			}})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close(t.Context())
			_, _ = c.Status(t.Context(), false)

			gaveUp := false
			stop := a.WatchReach(c, func() { gaveUp = true })
			time.Sleep(time.Minute)
			stop()
			if gaveUp == found {
				t.Errorf("the client has found a server: %t; the command has given up: %t", found, gaveUp)
			}
		})
	}
}
