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

// Each node is asked once: a certificate that is not accepted is not accepted a second later.
func TestCertificateTroubleIsToldAtOnce(t *testing.T) {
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
			limit := patience
			if !atOnce {
				limit = 2 * time.Second // it would go on for the hour
			}
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err = c.Cluster().Status(ctx, &pb.StatusRequest{})
			if err == nil || atOnce && !strings.Contains(err.Error(), Config{}.settingNames().Replace(PlainMessage(said))) {
				t.Fatalf("answered %v", err)
			}
			if gaveUp := ctx.Err() == nil; gaveUp != atOnce {
				t.Errorf("given up before its time: %v after %d dials, want %v", gaveUp, dials.Load(), atOnce)
			}
		})
	}
}

// While the CA is replaced, programs that run go on.
func TestTheCAIsReadAgainForEachConnection(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ca.pem")
	now := time.Now()
	// ca makes a CA that serves by itself.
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
	creds, err := newTLSCredentials(Config{CACert: file}, func() bool { return false })
	if err != nil {
		t.Fatal(err)
	}
	creds = creds.Clone().(*tlsCredentials) // as grpc may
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
		t.Fatal("at first the old CA counts")
	}
	write(newText)
	if accepts(before) || !accepts(after) {
		t.Error("the new CA is in the file, and the old one counts")
	}
	write(nil) // somebody is writing it
	if !accepts(after) {
		t.Error("the last good one is forgotten")
	}
}
