package lease

import "strings"

// owner packs a session's tenant, client identity and instance ID into one string. The fields are separated by a zero
// byte, which cannot occur in a valid name (see checkName). Trailing empty fields are omitted, and the default tenant
// is stored as an empty field.
type owner string

const (
	ownerTenant = iota
	ownerUser
	ownerHost
	ownerIP
	ownerDisplay
	ownerVendor
	ownerProject
	ownerInstance
	ownerFields
)

const ownerEnd = "\x00"

func packOwner(tenant string, p Principal, instance string) owner {
	if tenant == DefaultTenant {
		tenant = ""
	}
	all := [ownerFields]string{tenant, p.User, p.Host, p.IP, p.Display, p.VendorDefined, p.Project, instance}
	n := ownerFields
	for n > 0 && all[n-1] == "" {
		n--
	}
	return owner(strings.Join(all[:n], ownerEnd))
}

func (o owner) fields() (f [ownerFields]string) {
	field, from := 0, 0
	for i := range len(o) { // names are short, so one pass is faster than a search for each field
		if o[i] == ownerEnd[0] && field < ownerFields-1 {
			f[field] = string(o[from:i])
			field, from = field+1, i+1
		}
	}
	f[field] = string(o[from:])
	if f[ownerTenant] == "" {
		f[ownerTenant] = DefaultTenant
	}
	return f
}

func (o owner) tenant() string {
	if t, _, _ := strings.Cut(string(o), ownerEnd); t != "" {
		return t
	}
	return DefaultTenant
}

func (o owner) instance() string { return o.fields()[ownerInstance] }

func (o owner) principal() Principal {
	f := o.fields()
	return Principal{User: f[ownerUser], Host: f[ownerHost], IP: f[ownerIP], Display: f[ownerDisplay], VendorDefined: f[ownerVendor], Project: f[ownerProject]}
}
