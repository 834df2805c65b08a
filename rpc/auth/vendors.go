package auth

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// VendorScope says how a call is limited to the vendor that an access token is bound to.
type VendorScope uint8

const (
	// AllVendors marks a call that cannot be limited, so a bound token may not make it.
	AllVendors VendorScope = iota
	// NoVendorData marks a call that neither shows nor changes licenses or usage.
	NoVendorData
	// VendorInRequest marks a call whose request has a vendor field that limits the whole call. Bind sets that field.
	VendorInRequest
	// VendorInHandler marks a call whose handler checks Caller.Vendor, because the request cannot name a vendor.
	VendorInHandler
)

// ofVendor is a message that names a vendor.
type ofVendor interface {
	proto.Message
	GetVendor() string
}

// errNotLimited indicates a bug: a call that Rules allows for a bound token was not limited to its vendor.
var errNotLimited = apierror.Forbidden("this call cannot be limited to one vendor, so an access token that is bound to a vendor may not make it")

// Vendor returns the vendor that the caller is bound to, or "" if the caller may see all vendors.
func (c Caller) Vendor() string {
	if c.Token == nil {
		return ""
	}
	return c.Token.Vendor
}

func (c Caller) isVendor() bool { return c.Token != nil && c.Token.Role == access.Vendor }

var errOnlyTotals = apierror.Forbidden("an access token with the role vendor can read only totals by feature or version, without a filter for a user, host or project")

// concernsNames reports whether a request groups or filters by a name. A filter would confirm a guessed name, and show when
// that person works.
func concernsNames(req any) bool {
	if r, ok := req.(*pb.UsageSumsRequest); ok && !slices.Contains([]string{"", "feature", "version"}, r.GetBy()) {
		return true
	}
	r, ok := req.(interface {
		GetUser() string
		GetHost() string
	})
	return ok && cmp.Or(r.GetUser(), r.GetHost(), projectOf(req)) != ""
}

// MaySee reports whether the caller may see the licenses and usage of a vendor.
func (c Caller) MaySee(vendor string) bool { return c.Vendor() == "" || c.Vendor() == vendor }

func (c Caller) bindVendor(req any) error {
	m, ok := req.(ofVendor)
	if !ok {
		return errNotLimited
	}
	return c.bindField(m, "vendor", c.Vendor(), wire.DetailOtherVendor)
}

// Redact removes the list elements that name another vendor from a response, such as pools or gaps in a report's coverage.
// If another vendor is named outside any list, Redact refuses the whole response. It cannot correct totals or texts, so
// handlers must compute those for the caller's vendor. For a client or a vendor, Redact removes details about other users.
func (c Caller) Redact(response any) error {
	if c.IsClient() {
		c.redactForClient(response)
	}
	if c.HidesColleagues() {
		c.hideColleagues(response)
	}
	if c.Vendor() == "" {
		return nil
	}
	if m, ok := response.(proto.Message); !ok || !c.redact(m.ProtoReflect()) {
		return errNotLimited
	}
	return nil
}

// redact reports whether the caller may see what is left of a message.
func (c Caller) redact(m protoreflect.Message) (visible bool) {
	if x, ok := m.Interface().(ofVendor); ok && x.GetVendor() != "" && !c.MaySee(x.GetVendor()) {
		return false
	}
	visible = true
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsMap():
			visible = f.MapValue().Message() == nil
		case f.Message() == nil:
		case f.IsList():
			list := v.List()
			kept := 0
			for i := range list.Len() {
				if item := list.Get(i); c.redact(item.Message()) {
					list.Set(kept, item)
					kept++
				}
			}
			list.Truncate(kept)
		default:
			visible = c.redact(v.Message())
		}
		return visible
	})
	return visible
}
