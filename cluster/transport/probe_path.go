package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"time"
)

// A path probe is a short test message that is sent to a Raft port to detect MTU problems. The probe and its response
// are plain text even on a TLS port, because a TLS handshake needs large packets, which may be getting lost. On a TLS
// port, the probe causes a handshake error that contains the first five bytes received. The probe is exactly five bytes
// long, so the server can recognize it in that error.
const (
	pathProbe         = "path\n"
	pathProbeResponse = "seatkeeper raft\n"
	// maxProbePadding is enough padding to make a probe fill a whole packet, even with jumbo frames.
	maxProbePadding = 10 << 10
	ethernetMTU     = 1500
	// largeWait is how much longer a large probe may take than a small one. The wait is long enough for TCP to
	// retransmit a lost packet twice. The wait must be shorter than raftIOTimeout, because the other node closes the
	// connection after that timeout.
	largeWait = time.Second
)

// isPathProbe reports whether a new connection is an MTU probe. On a TLS port, the probe is found in the handshake
// error instead of in the first line.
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

// probePadding returns how much padding a probe needs to fill one packet on any network interface that could lead to a
// peer. Nodes probe each other regularly, so a larger probe would only add traffic.
func probePadding(interfaces []net.Interface) int {
	mtu := 0
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			mtu = max(mtu, i.MTU)
		}
	}
	return min(max(mtu, ethernetMTU), maxProbePadding)
}

// DropsLargePackets reports whether the network path to a Raft port loses large packets. It sends a full-size packet
// and then a small one, and returns true if only the small one arrives. Losing only large packets indicates an MTU
// black hole, where a link on the path has a smaller MTU than the endpoints and drops packets silently.
func DropsLargePackets(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	large, err := Dialer{}.connect(ctx, address)
	if err != nil {
		return false
	}
	defer large.Close()
	_ = large.SetDeadline(time.Now().Add(reachTimeout))
	interfaces, _ := net.Interfaces() // without the list, the probe gets the usual size
	padding := probePadding(interfaces)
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
