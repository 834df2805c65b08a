package rpc

import (
	"net"
	"net/http"
	"sync"
	"time"
)

// closeWhenIdle returns a hook for http.Server.ConnState that closes idle connections. It replaces IdleTimeout, whose timer
// keeps an HTTP/2 connection in memory for the whole timeout if the connection was closed during a request.
func closeWhenIdle(timeout time.Duration) func(net.Conn, http.ConnState) {
	var timers sync.Map
	return func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew {
			timers.Store(conn, time.AfterFunc(timeout, func() { _ = conn.Close() }))
			return
		}
		timer, open := timers.Load(conn)
		switch {
		case !open:
		case state == http.StateIdle:
			timer.(*time.Timer).Reset(timeout)
		case state == http.StateActive:
			timer.(*time.Timer).Stop()
		default:
			timer.(*time.Timer).Stop()
			timers.Delete(conn)
		}
	}
}
