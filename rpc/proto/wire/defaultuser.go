package wire

import "google.golang.org/protobuf/proto"

// HasDefaultUser reports whether a request's user is only a default, which yields to the user of the caller's credentials.
func HasDefaultUser(req any) bool {
	r, ok := req.(interface{ GetUserIsDefault() bool })
	return ok && r.GetUserIsDefault()
}

// OmitDefaultUser removes the user from a request if it is only a default. A server fills in an empty user from
// credentials that are scoped to one.
func OmitDefaultUser(req proto.Message) {
	if !HasDefaultUser(req) {
		return
	}
	m := req.ProtoReflect()
	fields := m.Descriptor().Fields()
	m.Clear(fields.ByName("user"))
	m.Clear(fields.ByName("user_is_default"))
}
