package names

// Rows decides which spellings share a row of a report. A name without a domain joins the same name with one only if no other
// domain occurs with it, so Add must have seen all names of the report before Label is called. Tenants share no rows.
type Rows struct {
	parse  func(string) Name
	labels map[scoped]string
	// domains has the domains that occur with each name without a domain. Two are enough to know that there are several.
	domains map[scoped][]string
}

// scoped is a name within a tenant.
type scoped struct {
	tenant string
	Name
}

func (s scoped) short() scoped { return scoped{s.tenant, Name{Short: s.Short}} }

// NewRows returns the rows for one kind of name. The argument is User, Host or Project.
func NewRows(parse func(string) Name) *Rows {
	return &Rows{parse: parse, labels: map[scoped]string{}, domains: map[scoped][]string{}}
}

// Add records that a spelling occurs in the report.
func (r *Rows) Add(tenant, spelling string) {
	n := scoped{tenant, r.parse(spelling)}
	label, known := r.labels[n]
	if !known && n.Domain != "" && len(r.domains[n.short()]) < 2 {
		r.domains[n.short()] = append(r.domains[n.short()], n.Domain)
	}
	if !known || label != spelling {
		r.labels[n] = Preferred(label, spelling)
	}
}

// Label returns the name of a spelling's row. It is a spelling that occurs, and has no domain if one without a domain is in the row.
func (r *Rows) Label(tenant, spelling string) string {
	n := scoped{tenant, r.parse(spelling)}
	if r.hasShortName(n) {
		n = n.short()
	}
	if label, occurs := r.labels[n]; occurs {
		return label
	}
	return spelling
}

// HasShortName reports whether the name without a domain is in a spelling's row.
func (r *Rows) HasShortName(tenant, spelling string) bool {
	return r.hasShortName(scoped{tenant, r.parse(spelling)})
}

func (r *Rows) hasShortName(n scoped) bool {
	_, occurs := r.labels[n.short()]
	return occurs && len(r.domains[n.short()]) < 2
}

// Preferred chooses between two spellings of one name, whatever their order. It prefers lower case.
func Preferred(x, y string) string { return max(x, y) }

// Stream gives users their keys in a single pass, where Rows would need two. Two different domains never get the same key, and
// a name without a domain gets that of the first domain that occurs with it. The zero value is ready to use.
type Stream struct{ first map[scoped]string }

// User returns the key of a login.
func (s *Stream) User(tenant, login string) string {
	n := scoped{tenant, User(login)}
	if n.Domain == "" {
		return n.Short
	}

	if s.first == nil {
		s.first = map[scoped]string{}
	}
	if s.first[n.short()] == "" {
		s.first[n.short()] = n.Domain
	}
	if s.first[n.short()] == n.Domain {
		return n.Short
	}
	return n.Short + "@" + n.Domain
}
