package gateway

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// oneConn is a listener with one connection.
type oneConn struct {
	conn chan net.Conn
	done chan struct{}
}

func (l oneConn) Accept() (net.Conn, error) {
	select {
	case c := <-l.conn:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l oneConn) Close() error   { close(l.done); return nil }
func (l oneConn) Addr() net.Addr { return &net.TCPAddr{} }

// noClaim is a Claim without limits.
type noClaim struct{}

func claimNothing(http.ResponseWriter, *http.Request) Claim { return noClaim{} }

func (noClaim) Add(int) error         { return nil }
func (noClaim) AddResponse(int) error { return nil }
func (noClaim) Wait(int)              {}
func (noClaim) Resume()               {}
func (noClaim) Release()              {}

func TestSlowReaderOfALargeResponseIsNotDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, piece = 4 << 20, 64 << 10
		l := oneConn{make(chan net.Conn, 1), make(chan struct{})}
		near, far := net.Pipe()
		defer near.Close()
		l.conn <- far
		s := &http.Server{Handler: Bounded(claimNothing, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write(make([]byte, size)) }))}
		go func() { _ = s.Serve(l) }()
		defer s.Close()
		if _, err := io.WriteString(near, "GET / HTTP/1.1\r\nHost: n1\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		answer, err := http.ReadResponse(bufio.NewReader(near), nil)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		for got := 0; got < size; got += piece {
			if _, err := io.ReadFull(answer.Body, make([]byte, piece)); err != nil {
				t.Fatalf("cut off after %d bytes and %v: %v", got, time.Since(began), err)
			}
			time.Sleep(time.Second)
		}
	})
}
