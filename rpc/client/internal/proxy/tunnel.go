package proxy

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

const (
	// maxURL limits the length of a proxy URL, including its credentials.
	maxURL = 4096
	// maxResponse limits the header of the proxy's response.
	maxResponse = 32 << 10
)

// DialFunc opens a connection to host:port.
type DialFunc = func(ctx context.Context, hostPort string) (net.Conn, error)

// Server is an HTTP proxy.
type Server struct {
	scheme, host, port string
	user               *url.Userinfo
	roots              *x509.CertPool // nil for the system's root certificates
}

// Parse parses a URL of the form http[s]://[USER:PASSWORD@]HOST[:PORT]. The errors never quote the URL, because a
// malformed URL can have a password in any part.
func Parse(text string) (*Server, error) {
	if len(text) > maxURL {
		return nil, fmt.Errorf("the URL is longer than %d bytes", maxURL)
	}
	malformed := errors.New("use the form http[s]://[USER:PASSWORD@]HOST[:PORT], and percent-encode special characters in the user name and password")
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" {
		return nil, malformed
	}
	hasPath := u.Path != "" && u.Path != "/"
	if hasPath || u.RawQuery != "" || u.Fragment != "" {
		return nil, malformed
	}
	defaultPort, ok := map[string]string{"http": "80", "https": "443"}[u.Scheme]
	if !ok {
		return nil, errors.New("only http:// and https:// proxies are supported")
	}
	port := cmp.Or(u.Port(), defaultPort)
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return nil, malformed
	}
	return &Server{scheme: u.Scheme, host: u.Hostname(), port: port, user: u.User}, nil
}

// String returns the proxy's URL without its credentials.
func (s *Server) String() string { return s.scheme + "://" + net.JoinHostPort(s.host, s.port) }

// tunnel connects to the proxy and asks it for a connection to target.
func (s *Server) tunnel(ctx context.Context, dial DialFunc, target string) (net.Conn, error) {
	raw, err := dial(ctx, net.JoinHostPort(s.host, s.port))
	if err != nil {
		return nil, unreachableError{err}
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	conn, err := s.handshake(raw, target)
	if !stop() {
		return nil, errors.New("did not respond in time")
	}
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	return conn, nil
}

func (s *Server) handshake(conn net.Conn, target string) (net.Conn, error) {
	if s.scheme == "https" {
		secure := tls.Client(conn, &tls.Config{ServerName: s.host, RootCAs: s.roots, MinVersion: tls.VersionTLS12})
		if err := secure.Handshake(); err != nil {
			return nil, explainTLS(err)
		}
		conn = secure
	}
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: target}, Host: target, Header: http.Header{"User-Agent": {"seatkeeper-go"}}}
	if s.user != nil {
		password, _ := s.user.Password()
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(s.user.Username()+":"+password)))
	}
	if err := req.Write(conn); err != nil {
		return nil, errClosed
	}
	header, err := readHeader(conn)
	if err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(header)), req)
	if err != nil {
		return nil, errNotHTTP
	}
	if resp.StatusCode/100 != 2 {
		return nil, fmt.Errorf("responded with %d %s: %s", resp.StatusCode, http.StatusText(resp.StatusCode), s.advice(resp, target))
	}
	return conn, nil
}

var (
	errClosed  = errors.New("closed the connection without a response: check the scheme and the port in the proxy URL")
	errNotHTTP = errors.New("sent an invalid HTTP response: check the scheme and the port in the proxy URL")
)

// readHeader reads the proxy's response up to the first empty line. It reads one byte at a time, so that it does not
// consume any data of the tunneled connection.
func readHeader(r io.Reader) ([]byte, error) {
	var header []byte
	var next [1]byte
	for !bytes.HasSuffix(header, []byte("\n\r\n")) && !bytes.HasSuffix(header, []byte("\n\n")) {
		if len(header) == maxResponse {
			return nil, errNotHTTP
		}
		if _, err := io.ReadFull(r, next[:]); err != nil {
			return nil, errClosed
		}
		header = append(header, next[0])
	}
	return header, nil
}

// advice tells the user what to do when the proxy refuses a connection with the given response.
func (s *Server) advice(resp *http.Response, target string) string {
	status := resp.StatusCode
	offered := strings.ToLower(strings.Join(resp.Header.Values("Proxy-Authenticate"), ","))
	switch {
	case status == http.StatusProxyAuthRequired && offered != "" && !strings.Contains(offered, "basic"):
		return "it does not offer basic authentication, and methods such as Negotiate and NTLM are not supported: " +
			"ask the proxy's administrator to allow CONNECT requests to " + target + " with basic authentication or none"
	case status == http.StatusProxyAuthRequired && s.user == nil:
		return "add your credentials to the proxy URL, as in " + s.scheme + "://USER:PASSWORD@" + net.JoinHostPort(s.host, s.port)
	case status == http.StatusProxyAuthRequired, status == http.StatusUnauthorized && s.user != nil:
		return "check the user name and password in the proxy URL (only basic authentication is supported)"
	case status >= http.StatusInternalServerError && status != http.StatusNotImplemented:
		return "check that the server is running and that the proxy can reach it"
	}
	return "ask the proxy's administrator to allow CONNECT requests to " + target
}

// explainTLS describes a failed handshake with the proxy. The message does not quote the error from crypto/tls, because
// that error would be mistaken for a problem with the node's certificate.
func explainTLS(err error) error {
	var untrusted *tls.CertificateVerificationError
	if errors.As(err, &untrusted) {
		return errors.New("has a TLS certificate that is untrusted, expired or for another name: check the proxy URL, and add the proxy's CA to the system's root certificates")
	}
	return errors.New("failed the TLS handshake: if the proxy does not use TLS, start its URL with http://")
}
