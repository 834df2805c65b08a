// Package decode converts request fields to the types of package lease. The package validates the syntax and size of
// each field, so that nothing oversized or unprintable reaches the Raft log. Package lease decides whether a request is
// granted.
package decode

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// ChecksUTF8 reports whether the handler of a message validates UTF-8 itself. The fast decoder in package wire does not
// validate UTF-8, so it may be used only for these messages.
func ChecksUTF8(m wire.Fast) bool {
	switch m.(type) {
	case *pb.PipelineRequest, *pb.CheckoutRequest, *pb.CheckinRequest, *pb.RenewRequest, *pb.RenewBatchRequest:
		return true
	}
	return false
}

// SecretBytes is the maximum length of a session secret. Only the secret's digest is stored.
const SecretBytes = 256

// CheckName refuses a name that is too long or not printable.
func CheckName(field, value string) error {
	if len(value) > lease.MaxNameLen {
		return apierror.Invalid(fmt.Sprintf("%s is %d bytes long; at most %d are allowed", field, len(value), lease.MaxNameLen))
	}
	if !utf8.ValidString(value) {
		return apierror.Invalid(field + " is not valid UTF-8")
	}
	if strings.ContainsFunc(value, unicode.IsControl) {
		return apierror.Invalid(field + " contains a control character")
	}
	return nil
}

// OtherReason is the reason of a denial in an imported debug log that has no equivalent in Seatkeeper.
const OtherReason lease.Reason = "other"

// CheckNames calls CheckName for each pair of field name and value.
func CheckNames(pairs ...string) error {
	for i := 0; i+1 < len(pairs); i += 2 {
		if err := CheckName(pairs[i], pairs[i+1]); err != nil {
			return err
		}
	}
	return nil
}

// seatRequest has the fields that checkout and preview requests share.
type seatRequest interface {
	GetFeature() string
	GetVersion() string
	GetCount() int32
	GetItems() []*pb.Item
	GetAccept() *pb.Accept
	GetUser() string
	GetHost() string
	GetDisplay() string
	GetVendorDefined() string
	GetProject() string
}

// Items decodes the items of a request, which has either a single feature or a list. The counted argument is true if
// the request has a count field. An omitted count means 1, but an explicit 0 is an error.
func Items(r seatRequest, counted bool) ([]lease.Item, error) {
	hasSingleItem := r.GetFeature() != "" || r.GetVersion() != "" || counted
	switch {
	case len(r.GetItems()) > 0 && hasSingleItem:
		return nil, apierror.Invalid("set either feature, version and count, or items, but not both")
	case len(r.GetItems()) > lease.MaxItems:
		return nil, apierror.Invalid(fmt.Sprintf("the request has %d items; at most %d are allowed", len(r.GetItems()), lease.MaxItems))
	case len(r.GetItems()) == 0:
		count := int32(1)
		if counted {
			count = r.GetCount()
		}
		if r.GetFeature() == "" {
			return nil, apierror.Invalid("feature is missing")
		}
		item, err := ItemOf(r.GetFeature(), r.GetVersion(), count, r.GetAccept())
		return []lease.Item{item}, err
	}
	items := make([]lease.Item, 0, len(r.GetItems()))
	for i, it := range r.GetItems() {
		count := it.GetCount()
		if count == 0 {
			count = 1 // Item.count is not optional, so 0 cannot be distinguished from unset
		}
		if it.GetFeature() == "" {
			return nil, apierror.Invalid(fmt.Sprintf("items[%d]: feature is missing", i))
		}
		item, err := ItemOf(it.GetFeature(), it.GetVersion(), count, cmp.Or(it.GetAccept(), r.GetAccept()))
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// ItemOf validates one requested feature, version and seat count.
func ItemOf(feature, version string, count int32, accept *pb.Accept) (lease.Item, error) {
	if err := CheckNames("feature", feature, "version", version); err != nil {
		return lease.Item{}, err
	}
	if count < 1 {
		return lease.Item{}, apierror.Invalid(fmt.Sprintf("count is %d; it must be 1 or more", count))
	}
	a, err := Accept(accept)
	return lease.Item{Feature: feature, Version: version, Count: int(count), Accept: a}, err
}

// Accept validates the restriction of a request.
func Accept(x *pb.Accept) (a lease.Accept, err error) {
	if x == nil {
		return a, nil
	}
	if a, err = license.ParseAccept(x.Vendors, x.Bound, x.Variant); err != nil {
		return a, apierror.Invalid("accept: " + err.Error())
	}
	return a, nil
}

// FormatAccept is the inverse of Accept.
func FormatAccept(a lease.Accept) *pb.Accept {
	if a == (lease.Accept{}) {
		return nil
	}
	return &pb.Accept{Vendors: strings.Fields(a.Keys), Bound: a.Bound, Variant: a.Variant}
}

// Principal decodes the user, the host and the other fields that say who a request is for.
func Principal(r seatRequest, ip string) (lease.Principal, error) {
	err := CheckNames("user", r.GetUser(), "host", r.GetHost(), "display", r.GetDisplay(),
		"vendor_defined", r.GetVendorDefined(), "project", r.GetProject())
	return lease.Principal{User: r.GetUser(), Host: r.GetHost(), IP: ip, Display: r.GetDisplay(),
		VendorDefined: r.GetVendorDefined(), Project: r.GetProject()}, err
}

// SessionID parses a session ID.
func SessionID(id string) (lease.SessionID, error) {
	sid, err := lease.ParseSessionID(id)
	if err != nil {
		return sid, apierror.Invalid(err.Error())
	}
	return sid, nil
}

// CrashedSessions returns the sessions that a checkout replaces.
func CrashedSessions(list []*pb.CrashedSession) (refs []lease.SessionRef, err error) {
	if len(list) > lease.MaxReplaced {
		return nil, apierror.Invalid(fmt.Sprintf("replaces lists %d sessions, but the limit is %d", len(list), lease.MaxReplaced))
	}
	for _, crashed := range list {
		ref, err := SessionRef(crashed.GetSessionId(), crashed.GetSessionSecret(), crashed.GetIncarnation(), 0)
		if err != nil {
			return nil, apierror.Invalid("every session in replaces needs a valid session_id and session_secret")
		}
		refs = append(refs, ref)
	}
	return refs, nil
}

// SessionRef decodes a request's session ID and session secret. The secret proves that the caller owns the session.
func SessionRef(id, secret string, incarnation, seq uint64) (lease.SessionRef, error) {
	if id == "" {
		return lease.SessionRef{}, apierror.Invalid("session_id is missing")
	}
	sid, err := SessionID(id)
	if err != nil {
		return lease.SessionRef{}, err
	}
	switch {
	case secret == "":
		return lease.SessionRef{}, apierror.Invalid("session_secret is missing")
	case len(secret) > SecretBytes:
		return lease.SessionRef{}, apierror.Invalid(fmt.Sprintf("session_secret is %d bytes long; at most %d are allowed",
			len(secret), SecretBytes))
	case !utf8.ValidString(secret):
		return lease.SessionRef{}, apierror.Invalid("session_secret is not valid UTF-8")
	}
	return lease.SessionRef{ID: sid, Digest: SecretDigest(secret), Incarnation: incarnation, Seq: seq}, nil
}

// Refs decodes references to leases, given either by ID alone or by ID and fencing token.
func Refs(ids []uint64, refs []*pb.LeaseRef) ([]lease.Ref, error) {
	if n := len(ids) + len(refs); n > lease.MaxLeasesPerSession {
		return nil, apierror.Invalid(fmt.Sprintf("the request lists %d leases; at most %d are allowed", n, lease.MaxLeasesPerSession))
	}
	out := make([]lease.Ref, 0, len(ids)+len(refs))
	for _, id := range ids {
		out = append(out, lease.Ref{ID: lease.ID(id)})
	}
	for _, r := range refs {
		out = append(out, lease.Ref{ID: lease.ID(r.GetId()), Token: lease.Token(r.GetFencingToken())})
	}
	for _, r := range out {
		if r.ID == 0 {
			return nil, apierror.Invalid("lease ID must not be 0")
		}
	}
	return out, nil
}

// Tenant returns the tenant that a request names, or the default tenant if it names none.
func Tenant(req any) (string, error) {
	r, ok := req.(interface{ GetTenant() string })
	if !ok || r.GetTenant() == "" {
		return lease.DefaultTenant, nil
	}
	if err := CheckName("tenant", r.GetTenant()); err != nil {
		return "", err
	}
	return r.GetTenant(), nil
}

// SecretDigest returns the digest that is stored in place of a session's secret.
func SecretDigest[T string | []byte](secret T) lease.SecretDigest {
	sum := sha256.Sum256([]byte(secret))
	return lease.SecretDigest(sum[:16])
}

// RenewMany converts a batch of heartbeats to a command.
func RenewMany(r *pb.RenewBatchRequest) (cmd lease.RenewMany, err error) {
	const idLen = len(lease.SessionID{})
	ids := r.GetSessionIds()
	secrets := r.GetSessionSecrets()
	incarnations := r.GetIncarnations()
	n := len(ids) / idLen
	switch {
	case n == 0 || len(ids)%idLen != 0:
		return cmd, apierror.Invalid(fmt.Sprintf("session_ids has %d bytes; it must have %d for each session", len(ids), idLen))
	case n > lease.MaxRenewMany:
		return cmd, apierror.Invalid(fmt.Sprintf("the batch has %d sessions; at most %d are allowed", n, lease.MaxRenewMany))
	case len(secrets) == 0 || len(secrets)%n != 0:
		return cmd, apierror.Invalid(fmt.Sprintf("session_secrets has %d bytes; it must hold one secret per session, all of the same length (session count: %d)",
			len(secrets), n))
	case len(secrets)/n > SecretBytes:
		return cmd, apierror.Invalid(fmt.Sprintf("session secrets are %d bytes long; at most %d are allowed", len(secrets)/n, SecretBytes))
	case len(incarnations) != 0 && len(incarnations) != n:
		return cmd, apierror.Invalid(fmt.Sprintf("the number of incarnations (%d) does not match the number of sessions (%d)", len(incarnations), n))
	}
	width := len(secrets) / n
	cmd.Sessions = make([]lease.Heartbeat, n)
	for i := range cmd.Sessions {
		s := &cmd.Sessions[i]
		copy(s.ID[:], ids[i*idLen:])
		s.Digest = SecretDigest(secrets[i*width : (i+1)*width])
		if len(incarnations) > 0 {
			s.Incarnation = incarnations[i]
		}
	}
	return cmd, nil
}

// Date parses an RFC 3339 timestamp. An empty string gives the zero date.
func Date(field, s string) (lease.Date, error) {
	if s == "" {
		return 0, nil
	}
	t, err := time.Parse(time.RFC3339, s)
	if err != nil {
		return 0, apierror.Invalid(field + " must be a date and time such as 2026-01-31T08:00:00Z")
	}
	return lease.DateOf(t), nil
}

// Duration converts milliseconds to a duration. Values that would overflow become the maximum duration.
func Duration(ms uint64) time.Duration {
	if ms > math.MaxInt64/uint64(time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}
