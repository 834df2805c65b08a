// Package decode turns fields of requests into the words of package lease. It checks their
// form, so that nothing oversized or unprintable reaches the log; what a request may have is
// for package lease to say.
package decode

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// ChecksUTF8 says that the handler of a message looks whether its strings are UTF-8, so that decoding need
// not: see package wire.
func ChecksUTF8(m wire.Fast) bool {
	switch m.(type) {
	case *pb.PipelineRequest, *pb.CheckoutRequest, *pb.CheckinRequest, *pb.RenewRequest, *pb.RenewBatchRequest:
		return true
	}
	return false
}

// SecretBytes bounds a session secret, in bytes; only its digest is kept.
const SecretBytes = 256

// CheckName refuses a name that is too long or not printable.
func CheckName(field, value string) error {
	if len(value) > lease.MaxNameLen {
		return apierror.Invalid(fmt.Sprintf("%s is %d bytes long, at most %d are allowed", field, len(value), lease.MaxNameLen))
	}
	if !utf8.ValidString(value) {
		return apierror.Invalid(field + " is not UTF-8")
	}
	if strings.ContainsFunc(value, unicode.IsControl) {
		return apierror.Invalid(field + " has a control character in it")
	}
	return nil
}

// CheckNames is CheckName for pairs of field and value.
func CheckNames(pairs ...string) error {
	for i := 0; i+1 < len(pairs); i += 2 {
		if err := CheckName(pairs[i], pairs[i+1]); err != nil {
			return err
		}
	}
	return nil
}

// asked is what checkout and preview requests have in common.
type asked interface {
	GetFeature() string
	GetVersion() string
	GetCount() int32
	GetItems() []*pb.Item
	GetUser() string
	GetHost() string
	GetDisplay() string
	GetVendorDefined() string
	GetProject() string
}

// Items reads one feature or a list. counted says whether the request names a
// count: left out it is 1, but a 0 that somebody wrote is an error.
func Items(r asked, counted bool) ([]lease.Item, error) {
	switch {
	case len(r.GetItems()) > 0 && (r.GetFeature() != "" || r.GetVersion() != "" || counted):
		return nil, apierror.Invalid("give feature, version and count, or items, not both")
	case len(r.GetItems()) > lease.MaxItems:
		return nil, apierror.Invalid(fmt.Sprintf("%d items, at most %d are allowed", len(r.GetItems()), lease.MaxItems))
	case len(r.GetItems()) == 0:
		count := int32(1)
		if counted {
			count = r.GetCount()
		}
		if r.GetFeature() == "" {
			return nil, apierror.Invalid("feature is missing")
		}
		item, err := ItemOf(r.GetFeature(), r.GetVersion(), count)
		return []lease.Item{item}, err
	}
	items := make([]lease.Item, 0, len(r.GetItems()))
	for i, it := range r.GetItems() {
		count := it.GetCount()
		if count == 0 {
			count = 1 // here proto cannot tell 0 from nothing
		}
		if it.GetFeature() == "" {
			return nil, apierror.Invalid(fmt.Sprintf("items[%d]: feature is missing", i))
		}
		item, err := ItemOf(it.GetFeature(), it.GetVersion(), count)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

func ItemOf(feature, version string, count int32) (lease.Item, error) {
	if err := CheckNames("feature", feature, "version", version); err != nil {
		return lease.Item{}, err
	}
	if count < 1 {
		return lease.Item{}, apierror.Invalid(fmt.Sprintf("count is %d, want 1 or more", count))
	}
	return lease.Item{Feature: feature, Version: version, Count: int(count)}, nil
}

// Principal reads in whose name a request is made.
func Principal(r asked, ip string) (lease.Principal, error) {
	err := CheckNames("user", r.GetUser(), "host", r.GetHost(), "display", r.GetDisplay(),
		"vendor_defined", r.GetVendorDefined(), "project", r.GetProject())
	return lease.Principal{User: r.GetUser(), Host: r.GetHost(), IP: ip, Display: r.GetDisplay(),
		VendorDefined: r.GetVendorDefined(), Project: r.GetProject()}, err
}

// SessionID reads the id of a session.
func SessionID(id string) (lease.SessionID, error) {
	sid, err := lease.ParseSessionID(id)
	if err != nil {
		return sid, apierror.Invalid(err.Error())
	}
	return sid, nil
}

// SessionRef reads the session of a request and the proof that the caller owns it.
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
		return lease.SessionRef{}, apierror.Invalid(fmt.Sprintf("session_secret is %d bytes long, at most %d are allowed",
			len(secret), SecretBytes))
	case !utf8.ValidString(secret):
		return lease.SessionRef{}, apierror.Invalid("session_secret is not UTF-8")
	}
	return lease.SessionRef{ID: sid, Digest: SecretDigest(secret), Incarnation: incarnation, Seq: seq}, nil
}

// Refs reads leases that are named by id, or by id and fencing token.
func Refs(ids []uint64, refs []*pb.LeaseRef) ([]lease.Ref, error) {
	if n := len(ids) + len(refs); n > lease.MaxLeasesPerSession {
		return nil, apierror.Invalid(fmt.Sprintf("%d leases named, at most %d are allowed", n, lease.MaxLeasesPerSession))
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
			return nil, apierror.Invalid("lease id is 0")
		}
	}
	return out, nil
}

// Tenant is the tenant that a request names, or the default one.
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

// SecretDigest is what is kept of a session's secret.
func SecretDigest[T string | []byte](secret T) lease.SecretDigest {
	sum := sha256.Sum256([]byte(secret))
	return lease.SecretDigest(sum[:16])
}
