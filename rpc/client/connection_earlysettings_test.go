package client

import (
	"net"
	"slices"
	"strings"
	"testing"
)

type writtenConn struct {
	net.Conn
	written strings.Builder
}

func (c *writtenConn) Write(p []byte) (int, error) { return c.written.Write(p) }

func TestOnlyAnAcknowledgmentAtTheStartOfAnEarlyWriteIsDropped(t *testing.T) {
	ack := string(settingsAcknowledgment)
	message := strings.Repeat("x", 4096)
	for name, c := range map[string]struct{ writes, want []string }{
		"the first one":            {[]string{"preface", ack + "request", ack}, []string{"preface", "request", ack}},
		"alone in its write":       {[]string{"preface", ack, "request"}, []string{"preface", "", "request"}},
		"inside a write":           {[]string{"preface" + ack, "request"}, []string{"preface" + ack, "request"}},
		"the same bytes as data":   {[]string{"preface" + ack, message, ack}, []string{"preface" + ack, message, ack}},
		"divided over some writes": {[]string{ack[:4], ack[4:]}, []string{ack[:4], ack[4:]}},
	} {
		wire := &writtenConn{}
		conn := &earlySettingsConn{Conn: wire}
		var got []string
		for _, write := range c.writes {
			if n, err := conn.Write([]byte(write)); n != len(write) || err != nil {
				t.Errorf("%s: wrote %d of %d bytes, error %v", name, n, len(write), err)
			}
			got = append(got, wire.written.String())
			wire.written.Reset()
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: sent %.20q, want %.20q", name, got, c.want)
		}
	}
}
