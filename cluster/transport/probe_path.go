package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"time"
)

// A path probe detects MTU problems. It gets a plain-text response even on a TLS port, because a TLS handshake
// needs the large packets that may be getting lost. The probe is exactly as long as a TLS record header, so the
// error from the failed handshake contains all of it. Older builds close the connection instead, which also shows
// that the probe arrived.
const (
	pathProbe         = "path\n"
	pathProbeResponse = "seatkeeper raft\n"
	// maxProbePadding is enough to fill the first packet, even with jumbo frames.
	maxProbePadding = 10 << 10
	// largeWait is how much longer a large probe may take than a small one. TCP retransmits a lost packet twice in
	// that time. It must be less than raftIOTimeout, after which the other node closes the connection.
	largeWait = time.Second
)

// isPathProbe recognizes a path probe from a connection's first line, or from the TLS error that reading it caused.
func isPathProbe(line []byte, err error) bool {
	var plain tls.RecordHeaderError
	return string(line) == pathProbe || errors.As(err, &plain) && string(plain.RecordHeader[:]) == pathProbe
}

// IsRaftPort reports whether address is the Raft port of a Seatkeeper node.
func IsRaftPort(ctx context.Context, address string) bool {
	answer, _ := sendSmallProbe(ctx, address)
	return answer == pathProbeResponse
}

func sendSmallProbe(ctx context.Context, address string) (answer string, arrived bool) {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	conn, err := Dialer{}.connect(ctx, address)
	if err != nil {
		return "", false
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	_, _ = io.WriteString(conn, pathProbe)
	got, err := io.ReadAll(io.LimitReader(conn, int64(len(pathProbeResponse))))
	return string(got), !errors.Is(err, os.ErrDeadlineExceeded)
}

// probePadding returns how many bytes fill one packet on every interface that could lead to a peer. Nodes probe each
// other regularly, so a larger probe would only add traffic.
func probePadding(interfaces []net.Interface, loopback bool) int {
	mtu := 0
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && (i.Flags&net.FlagLoopback != 0) == loopback {
			mtu = max(mtu, i.MTU)
		}
	}
	return cmp.Or(min(mtu, maxProbePadding), maxProbePadding)
}

// DropsLargePackets reports whether a small packet reaches a Raft port while a full-size packet sent before it does
// not. That indicates an MTU black hole: the path has a smaller MTU than its endpoints and drops large packets
// silently.
func DropsLargePackets(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	large, err := Dialer{}.connect(ctx, address)
	if err != nil {
		return false
	}
	defer large.Close()
	_ = large.SetDeadline(time.Now().Add(reachTimeout))
	interfaces, _ := net.Interfaces() // without the list, the probe gets the maximum size
	padding := probePadding(interfaces, addrOf(large.RemoteAddr()).IsLoopback())
	if _, err := large.Write(append([]byte(pathProbe), make([]byte, padding)...)); err != nil {
		return false
	}
	if _, arrived := sendSmallProbe(ctx, address); !arrived {
		return false
	}
	_ = large.SetDeadline(time.Now().Add(largeWait))
	_, err = large.Read(make([]byte, 1))
	return errors.Is(err, os.ErrDeadlineExceeded)
}
