package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"os"
	"time"
)

// A knock is answered in plain text, also where the Raft port speaks TLS, because a handshake needs
// the large packets whose loss it is to find. It has the length of a TLS record header, so that the
// failed handshake hands it over whole. Older builds hang up, which also shows that it arrived.
const (
	knock       = "path\n"
	knockAnswer = "seatkeeper raft\n"
	// knockPadding fills the first packet, also with jumbo frames.
	knockPadding = 10 << 10
	// largeWait is how much longer than a small knock a large one may take: TCP repeats a lost packet
	// twice in it. After raftIOTimeout the other node would hang up.
	largeWait = time.Second
)

// isKnock recognises one by the first line of a connection, or by the error of reading it.
func isKnock(line []byte, err error) bool {
	var plain tls.RecordHeaderError
	return string(line) == knock || errors.As(err, &plain) && string(plain.RecordHeader[:]) == knock
}

// IsRaftPort reports whether a node's Raft port answers at an address.
func IsRaftPort(ctx context.Context, address string) bool {
	answer, _ := smallKnock(ctx, address)
	return answer == knockAnswer
}

func smallKnock(ctx context.Context, address string) (answer string, arrived bool) {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	conn, err := Dialer{}.connect(ctx, address)
	if err != nil {
		return "", false
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	_, _ = io.WriteString(conn, knock)
	got, err := io.ReadAll(io.LimitReader(conn, int64(len(knockAnswer))))
	return string(got), !errors.Is(err, os.ErrDeadlineExceeded)
}

// DropsLargePackets reports whether a small packet arrives at a Raft port while a full one that
// was sent before it does not: the path has a smaller MTU than its ends, and does not say so.
func DropsLargePackets(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	large, err := Dialer{}.connect(ctx, address)
	if err != nil {
		return false
	}
	defer large.Close()
	_ = large.SetDeadline(time.Now().Add(reachTimeout))
	if _, err := large.Write(append([]byte(knock), make([]byte, knockPadding)...)); err != nil {
		return false
	}
	if _, arrived := smallKnock(ctx, address); !arrived {
		return false
	}
	_ = large.SetDeadline(time.Now().Add(largeWait))
	_, err = large.Read(make([]byte, 1))
	return errors.Is(err, os.ErrDeadlineExceeded)
}
