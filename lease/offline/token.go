package offline

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
)

// A borrow token must carry these values.
const (
	Algorithm = "EdDSA"
	// Type is the JWT "typ" header of a borrow token. Checking this header prevents other JWTs from the same cluster
	// from being accepted as borrow tokens.
	Type   = "seat+jwt"
	Issuer = "seatkeeper"
)

const (
	// MaxToken is the maximum size of a borrow token in bytes. A token with all claims set has about 1,500 bytes.
	MaxToken = 8 << 10
	// Leeway is how far a holder's clock may lag behind the cluster's calendar when a borrow token is
	// issued. The leeway does not extend the token's expiry.
	Leeway = lease.CalendarSlack
)

// Claims is the payload of a borrow token.
type Claims struct {
	Issuer string `json:"iss"`
	// Cluster is the ID of the cluster that signed the token.
	Cluster string `json:"cluster"`
	Tenant  string `json:"tenant"`
	Vendor  string `json:"vendor"`
	Licence string `json:"license"`
	Feature string `json:"feature"`
	Version string `json:"version"`
	Count   int    `json:"count"`
	// InstanceID restricts the token to one workload. If InstanceID is empty, the User and Host fields restrict the
	// token to one user on one machine. An empty User allows any user on that machine.
	InstanceID string `json:"instance_id,omitempty"`
	User       string `json:"user,omitempty"`
	Host       string `json:"host,omitempty"`
	// LeaseID and FencingToken identify the lease that holds the borrowed seat in the cluster.
	LeaseID      lease.ID    `json:"lease_id,string"`
	FencingToken lease.Token `json:"fencing_token,string"`
	// Times are Unix seconds.
	IssuedAt  int64 `json:"iat"`
	NotBefore int64 `json:"nbf"`
	Expires   int64 `json:"exp"`
}

// Ref returns a reference to the borrowed lease.
func (c *Claims) Ref() lease.Ref { return lease.Ref{ID: c.LeaseID, Token: c.FencingToken} }

// Until returns the time at which the token expires.
func (c *Claims) Until() time.Time { return time.Unix(c.Expires, 0).UTC() }

// Term returns the length of the borrow period.
func (c *Claims) Term() time.Duration { return time.Duration(c.Expires-c.IssuedAt) * time.Second }

// Holder identifies the user or workload that presents a borrow token.
type Holder struct{ User, Host, InstanceID string }

// Code identifies why a borrow token cannot be used.
type Code string

// Error codes.
const (
	Malformed    Code = "malformed"     // the text is not a valid borrow token
	UnknownKey   Code = "unknown_key"   // the token was signed with an unknown key
	BadSignature Code = "bad_signature" // the signature does not match, so the token was modified
	NotYet       Code = "not_yet"       // the token starts in the future, so the local clock is wrong
	Expired      Code = "expired"       // the borrow period is over
	NotYours     Code = "not_yours"     // the token is bound to another instance, user or host
	ClockBack    Code = "clock_back"    // the local clock has been set back
	Unreadable   Code = "unreadable"    // the token file cannot be read or saved
	Unanswered   Code = "unanswered"    // the response that contained the token never arrived
	Revoked      Code = "revoked"       // the cluster has revoked the token
	InUse        Code = "in_use"        // another program on this machine uses the seat
)

// Error describes why a borrow token cannot be used.
type Error struct {
	Code    Code
	Message string
}

func (e *Error) Error() string { return e.Message }

// CodeOf returns the code of err, or "" if err is not an *Error.
func CodeOf(err error) Code {
	var e *Error
	if errors.As(err, &e) {
		return e.Code
	}
	return ""
}

func fail(code Code, format string, args ...any) error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

type header struct {
	Algorithm string `json:"alg"`
	Kid       string `json:"kid"`
	Type      string `json:"typ"`
	Critical  any    `json:"crit"`
}

// Read verifies the format and signature of a borrow token and returns its claims. It does not check the
// validity period or the holder; use Claims.At and Claims.For for that.
func Read(token string, keys Keys) (Claims, error) {
	parts := strings.Split(token, ".")
	if len(token) > MaxToken || len(parts) != 3 {
		return Claims{}, fail(Malformed, "not a valid borrow token")
	}
	var raw [3][]byte
	for i, p := range parts {
		var err error
		if raw[i], err = base64.RawURLEncoding.Strict().DecodeString(p); err != nil {
			return Claims{}, fail(Malformed, "not a valid borrow token: its encoding is damaged")
		}
	}
	var h header
	if json.Unmarshal(raw[0], &h) != nil || h.Algorithm != Algorithm || h.Type != Type || h.Critical != nil {
		return Claims{}, fail(Malformed, "not a valid borrow token: its header has the wrong type or algorithm")
	}
	public, ok := keys.find(h.Kid)
	if !ok {
		return Claims{}, fail(UnknownKey, "the borrow token was signed with the unknown key %.40q", h.Kid)
	}
	if !ed25519.Verify(public, []byte(parts[0]+"."+parts[1]), raw[2]) {
		return Claims{}, fail(BadSignature, "the borrow token was tampered with: its signature does not match")
	}
	var c Claims
	d := json.NewDecoder(bytes.NewReader(raw[1]))
	decoded := d.Decode(&c) == nil
	namesSeat := c.Feature != "" && c.Count >= 1 && c.LeaseID != 0
	if !decoded || c.Issuer != Issuer || !namesSeat || c.Expires <= c.NotBefore {
		return Claims{}, fail(Malformed, "the borrow token does not identify a valid seat")
	}
	return c, nil
}

// Peek returns the claims of a borrow token for display, without verifying the token. The second result is false if
// the claims cannot be parsed.
func Peek(token string) (c Claims, ok bool) {
	parts := strings.Split(token, ".")
	if len(token) > MaxToken || len(parts) != 3 {
		return c, false
	}
	raw, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(raw, &c) != nil {
		return Claims{}, false
	}
	return c, true
}

// At returns an error unless the token is valid at the given time.
func (c *Claims) At(now time.Time) error {
	switch {
	case now.Unix() >= c.Expires:
		return fail(Expired, "the borrowed seat of %s expired at %s; borrow it again", c.Feature, c.Until().Format(time.RFC3339))
	case now.Add(Leeway).Unix() < c.NotBefore:
		return fail(NotYet, "the borrow token is not valid until %s, which is later than this machine's clock: correct the clock",
			time.Unix(c.NotBefore, 0).UTC().Format(time.RFC3339))
	}
	return nil
}

// For returns an error unless the token is bound to the given holder.
func (c *Claims) For(h Holder) error {
	const boundTo = "the borrowed seat of %s is bound to %s@%s, not to %s@%s"
	switch {
	case c.InstanceID != "":
		if h.InstanceID != c.InstanceID {
			return fail(NotYours, "the borrowed seat of %s is bound to instance %s, not to this instance", c.Feature, c.InstanceID)
		}
	case c.Host == "", c.User != "" && !names.User(h.User).Matches(names.User(c.User)):
		return fail(NotYours, boundTo, c.Feature, c.User, c.Host, h.User, h.Host)
	case !names.Host(h.Host).MatchesInAnyDomain(names.Host(c.Host)):
		const remedy = ": if this machine's name has changed, change it back (on macOS, with sudo scutil --set HostName %s)"
		return fail(NotYours, boundTo+remedy, c.Feature, c.User, c.Host, h.User, h.Host, c.Host)
	}
	return nil
}
