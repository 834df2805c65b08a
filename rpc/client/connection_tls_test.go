package client

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The client tries each node only once after a certificate error, because a retry a second later would fail in the same
// way. Other connection errors are retried.
func TestCertificateErrorsFailTheCallWithoutRetries(t *testing.T) {
	for said, atOnce := range map[string]bool{
		"tls: failed to verify certificate: x509: certificate signed by unknown authority":              true,
		"tls: failed to verify certificate: x509: certificate has expired or is not yet valid: at noon": true,
		"remote error: tls: certificate required":                                                       true,
		"remote error: tls: bad certificate":                                                            true,
		"remote error: tls: internal error":                                                             false,
		"connect: connection refused":                                                                   false,
	} {
		t.Run(said, func(t *testing.T) {
			t.Parallel()
			var dials atomic.Int64
			c, err := New(Config{Addresses: []string{"127.0.0.1:1", "127.0.0.1:2"}, CallTimeout: time.Hour,
				Dial: func(context.Context, string) (net.Conn, error) {
					dials.Add(1)
					return nil, errors.New(said)
				}})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close(context.Background())
			limit := hangTimeout
			if !atOnce {
				limit = 2 * time.Second // a retryable error would otherwise keep the call going for its one-hour timeout
			}
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err = c.Cluster().Status(ctx, &pb.StatusRequest{})
			if err == nil || atOnce && !strings.Contains(err.Error(), Config{}.settingNames().Replace(PlainMessage(said))) {
				t.Fatalf("got error %v", err)
			}
			if gaveUp := ctx.Err() == nil; gaveUp != atOnce {
				t.Errorf("gave up before the deadline: %v after %d dials, want %v", gaveUp, dials.Load(), atOnce)
			}
		})
	}
}

// Running programs must keep working while the CA is rotated.
func TestCAFileIsReloadedForEachConnection(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ca.pem")
	now := time.Now()
	// ca creates a self-signed certificate that acts as both the CA and the server certificate.
	ca := func(serial int64) (served tls.Certificate, text []byte) {
		public, private, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		c := &x509.Certificate{SerialNumber: big.NewInt(serial), DNSNames: []string{"node"}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour)}
		der, err := x509.CreateCertificate(nil, c, c, public, private)
		if err != nil {
			t.Fatal(err)
		}
		return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	}
	before, oldText := ca(1)
	after, newText := ca(2)
	write := func(text []byte) {
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(oldText)
	creds, err := newTLSCredentials(Config{CACert: file}, func() string { return "" })
	if err != nil {
		t.Fatal(err)
	}
	creds = creds.Clone().(*tlsCredentials) // gRPC may clone the credentials too
	accepts := func(node tls.Certificate) bool {
		here, there := net.Pipe()
		defer here.Close()
		go func() {
			defer there.Close()
			_ = tls.Server(there, &tls.Config{Certificates: []tls.Certificate{node}, NextProtos: []string{"h2"}}).HandshakeContext(t.Context())
		}()
		_, _, err := creds.ClientHandshake(t.Context(), "node:7800", here)
		return err == nil
	}
	if !accepts(before) || accepts(after) {
		t.Fatal("before the rotation, only the old CA must be accepted")
	}
	write(newText)
	if accepts(before) || !accepts(after) {
		t.Error("after the rotation, only the new CA must be accepted")
	}
	write(nil) // simulates a file that is being rewritten
	if !accepts(after) {
		t.Error("the last valid CA is not used while the file is empty")
	}
}
