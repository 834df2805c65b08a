package notify

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

const (
	// maxRetryAfter limits how long a receiver can pause deliveries with a Retry-After header.
	maxRetryAfter = time.Hour
	// maxResponse is how much of an error response is searched for secrets. It is larger than the URL and headers of
	// a request, so that a secret that begins in the quoted part is found in full.
	maxResponse = 64 << 10
	// Secrets and their parts are redacted only from these lengths, because shorter ones match ordinary words.
	minSecret, minSecretPart = 4, 8
)

// A rejection is a webhook's response with a status other than 2xx.
type rejection struct {
	status     int
	body       string
	retryAfter time.Duration
}

func (r *rejection) Error() string {
	text := strings.TrimSpace(fmt.Sprintf("notify.url returned %d %s", r.status, http.StatusText(r.status)))
	if r.body != "" {
		text += ": " + r.body
	}
	return text
}

func post(ctx context.Context, hook config.Notify, id string, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, hook.URL, bytes.NewReader(body))
	if err != nil {
		return errors.New("notify.url is not a valid URL")
	}
	headers, _ := hook.Headers.Parse() // the config has been validated
	req.Close, req.Host = true, cmp.Or(headers.Get("Host"), req.Host)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Idempotency-Key", id)
	maps.Copy(req.Header, headers)
	// Do not follow redirects. A redirect would turn the POST into a GET, and a login page would look like success.
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil {
		if withURL := (*url.Error)(nil); errors.As(err, &withURL) {
			err = withURL.Err
		}
		return fmt.Errorf("notify.url: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 == 2 {
		return nil
	}
	reason, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponse)) // a partial body is still useful
	return &rejection{resp.StatusCode, quoteResponse(string(reason), secretsOf(resp.Request)), retryAfter(resp.Header.Get("Retry-After"))}
}

// retryAfter parses a Retry-After header, which holds either seconds or a date.
func retryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	if at, err := http.ParseTime(value); err == nil {
		return min(max(time.Until(at), 0), maxRetryAfter)
	}
	return 0
}

// secretsOf returns the parts of a request that may be secret, longest first. Error pages often repeat them, and the
// error appears in the log and in an alarm that viewers can read.
func secretsOf(req *http.Request) []string {
	password, _ := req.URL.User.Password()
	query, _ := url.QueryUnescape(req.URL.RawQuery)
	secrets := []string{password, req.URL.Path, req.URL.EscapedPath(), req.URL.RawQuery, query}
	for name, values := range req.Header {
		if name != "Content-Type" {
			secrets = append(secrets, values...)
		}
	}
	for _, part := range strings.FieldsFunc(strings.Join(secrets, " "), func(r rune) bool { return strings.ContainsRune(`/&=,;" `, r) }) {
		if len(part) >= minSecretPart {
			secrets = append(secrets, part)
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	return slices.DeleteFunc(secrets, func(s string) bool { return len(s) < minSecret })
}

// quoteResponse returns the beginning of a response body as one line without secrets.
func quoteResponse(body string, secrets []string) string {
	for _, secret := range secrets {
		body = strings.ReplaceAll(body, secret, "***")
	}
	words := strings.FieldsFunc(strings.ToValidUTF8(body, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return shorten(strings.Join(words, " "), maxQuotedBytes)
}
