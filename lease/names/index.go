package names

import "slices"

// Index finds values by the names that match a name, in constant time. The zero value is empty.
type Index[V comparable] struct {
	exact map[Name][]V
	// inDomains has the values of all names with a domain, by their short names.
	inDomains map[string][]V
}

// Add adds a value under a name that is not a guest's.
func (x *Index[V]) Add(n Name, v V) {
	if x.exact == nil {
		x.exact, x.inDomains = map[Name][]V{}, map[string][]V{}
	}
	if !slices.Contains(x.exact[n], v) {
		x.exact[n] = append(x.exact[n], v)
	}
	if n.Domain != "" && !slices.Contains(x.inDomains[n.Short], v) {
		x.inDomains[n.Short] = append(x.inDomains[n.Short], v)
	}
}

// Matching returns the values under the name itself, and those under the other names that match it. Each list is in the order in
// which its values were added. The caller must not change them.
func (x *Index[V]) Matching(n Name) (exact, others []V) {
	exact = x.exact[Name{Short: n.Short, Domain: n.Domain}]
	switch {
	case n.Domain == "":
		others = x.inDomains[n.Short]
	case !n.Guest:
		others = x.exact[Name{Short: n.Short}]
	}
	return exact, others
}
