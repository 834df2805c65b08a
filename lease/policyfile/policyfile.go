package policyfile

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/strictyaml"
	"github.com/seatkeeper/seatkeeper/internal/timetext"
	"github.com/seatkeeper/seatkeeper/lease"
)

// MaxBytes limits the size of a policy file. The limit is several times the size of the largest policy that the ledger
// accepts.
const MaxBytes = 2 << 20

// policyFile is the YAML form of a policy, with one list for each kind of rule. If several rules set the same value
// for a request, the most specific rule wins. A rule that names the feature overrides a rule for all features. A rule
// that names a user, host or group overrides a rule for everyone.
type policyFile struct {
	Tenant         string        `yaml:"tenant,omitempty"`
	IgnoreCase     bool          `yaml:"ignore_case,omitempty"`
	IgnoreCaseOf   []string      `yaml:"ignore_case_of,flow,omitempty"`
	Groups         []policyGroup `yaml:"groups,omitempty"`
	HostGroups     []policyGroup `yaml:"host_groups,omitempty"`
	Include        []policyRule  `yaml:"include,omitempty"`
	Exclude        []policyRule  `yaml:"exclude,omitempty"`
	Reserve        []policyRule  `yaml:"reserve,omitempty"`
	Max            []policyRule  `yaml:"max,omitempty"`
	SoftLimit      []policyRule  `yaml:"soft_limit,omitempty"`
	MaxOverdraft   []policyRule  `yaml:"max_overdraft,omitempty"`
	Profile        []policyRule  `yaml:"profile,omitempty"`
	Linger         []policyRule  `yaml:"linger,omitempty"`
	MinCheckout    []policyRule  `yaml:"min_checkout,omitempty"`
	IdleTimeout    []policyRule  `yaml:"idle_timeout,omitempty"`
	MinKill        []policyRule  `yaml:"min_kill,omitempty"`
	IncludeBorrow  []policyRule  `yaml:"include_borrow,omitempty"`
	ExcludeBorrow  []policyRule  `yaml:"exclude_borrow,omitempty"`
	MaxBorrowHours []policyRule  `yaml:"max_borrow_hours,omitempty"`
	BorrowLowWater []policyRule  `yaml:"borrow_low_water,omitempty"`
}

type policyGroup struct {
	Name     string   `yaml:"name"`
	Members  []string `yaml:"members,flow"`
	Priority int      `yaml:"priority,omitempty"`
	Vendor   string   `yaml:"vendor,omitempty"`
}

// policyRule has the YAML keys of all kinds of rules. Each kind of rule uses only some of the keys.
type policyRule struct {
	Feature   string `yaml:"feature,omitempty"`
	Vendor    string `yaml:"vendor,omitempty"`
	User      string `yaml:"user,omitempty"`
	Host      string `yaml:"host,omitempty"`
	Display   string `yaml:"display,omitempty"`
	Internet  string `yaml:"internet,omitempty"`
	Project   string `yaml:"project,omitempty"`
	Group     string `yaml:"group,omitempty"`
	HostGroup string `yaml:"host_group,omitempty"`
	Seats     *int   `yaml:"seats,omitempty"`
	Per       string `yaml:"per,omitempty"`
	Hours     *int   `yaml:"hours,omitempty"`
	Time      string `yaml:"time,omitempty"`
	Profile   string `yaml:"profile,omitempty"`
	Lifespan  string `yaml:"lifespan,omitempty"`
	Grace     string `yaml:"grace,omitempty"`
}

// subjects returns pointers to the fields that say who a rule applies to, such as User and Host. The list is indexed
// by lease.SubjectType.
func (r *policyRule) subjects() []*string {
	return []*string{nil, &r.User, &r.Host, &r.Display, &r.Internet, &r.Project, &r.Group, &r.HostGroup}
}

// section returns the list that holds the rules of kind k.
func (f *policyFile) section(k lease.RuleKind) *[]policyRule {
	v := reflect.ValueOf(f).Elem()
	for i := range v.NumField() {
		if key, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("yaml"), ","); key == k.String() {
			return v.Field(i).Addr().Interface().(*[]policyRule)
		}
	}
	return nil
}

// Kinds lists the kinds of rules.
func Kinds() (list []lease.RuleKind) {
	for k := lease.RuleKind(1); ; k++ {
		if _, known := lease.RuleKindOf(k.String()); !known {
			return list
		}
		list = append(list, k)
	}
}

// Source is a parsed policy together with the file positions of its rules and groups.
type Source struct {
	Policy lease.Policy
	// OfRule and OfGroup hold the position of each rule and group.
	OfRule, OfGroup []Place
	// OfTenant is the position of the tenant, if the file names one.
	OfTenant Place
	// Text is the file as UTF-8. It is empty if the policy was converted from another format.
	Text string
	// Export says which version of the cluster's policy the file began as. It is nil if the file does not say.
	Export *Export
}

// Export is a file's statement of the version that it was exported from.
type Export struct {
	Version uint64
	// Text is the statement as it appears in the file, and For returns the statement for another version.
	Text string
	For  func(version uint64) string
}

// Place is a position in a policy file.
type Place struct {
	Line, Column int
	token        *token.Token
}

// Read decodes a policy file. It rejects unknown keys and invalid values with a *strictyaml.Error that includes
// the line, the column and an excerpt.
func Read(name string, data []byte) (*Source, error) {
	return read(name, data, strictyaml.Decode[policyFile])
}

func read(name string, data []byte, decode func([]byte, *policyFile) (ast.Node, *strictyaml.Problem)) (*Source, error) {
	fail := func(p strictyaml.Problem) error {
		return &strictyaml.Error{File: name, Problems: []strictyaml.Problem{p}}
	}
	if len(data) > MaxBytes {
		return nil, fail(strictyaml.Problem{Message: fmt.Sprintf("the file is larger than %d bytes, the limit for a policy", MaxBytes)})
	}
	var doc policyFile
	body, wrong := decode(data, &doc)
	if wrong != nil {
		return nil, fail(*withOptionsHint(wrong, strictyaml.Text(data)))
	}
	if body == nil { // the command that generated the file probably failed
		return nil, fail(strictyaml.Problem{Message: "the file contains no policy: to remove all rules, write {}"})
	}
	places := map[string]*token.Token{}
	noteTokens("", body, places)
	s := &Source{Policy: lease.Policy{Tenant: doc.Tenant, FoldCase: doc.IgnoreCase, FoldCaseOf: doc.IgnoreCaseOf}}
	s.Text = strings.ToValidUTF8(strictyaml.Text(data), "\uFFFD")
	at := func(path string) Place {
		tk := places[path]
		if tk == nil {
			return Place{}
		}
		return Place{Line: tk.Position.Line, Column: tk.Position.Column, token: tk}
	}
	s.OfTenant = at("tenant")
	for _, list := range []struct {
		key    string
		groups []policyGroup
	}{{"groups", doc.Groups}, {"host_groups", doc.HostGroups}} {
		for i, g := range list.groups {
			s.Policy.Groups = append(s.Policy.Groups, lease.PolicyGroup{
				Name:     g.Name,
				Hosts:    list.key == "host_groups",
				Members:  g.Members,
				Priority: g.Priority,
				Vendor:   g.Vendor,
			})
			s.OfGroup = append(s.OfGroup, at(fmt.Sprintf("%s[%d]", list.key, i)))
		}
	}
	for _, k := range Kinds() {
		for i := range *doc.section(k) {
			path := fmt.Sprintf("%s[%d]", k, i)
			r, key, err := (*doc.section(k))[i].rule(k)
			if err != nil {
				where := at(path + "." + key)
				if key == "" || where.token == nil {
					where = at(path)
				}
				return nil, fail(where.Problem(err.Error()))
			}
			s.Policy.Rules = append(s.Policy.Rules, r)
			s.OfRule = append(s.OfRule, at(path))
		}
	}
	return s, nil
}

// optionsLine matches the common lines of a FlexNet options file. A key of a policy is followed by a colon instead.
var optionsLine = lazyregexp.New(`(?im)^(include|exclude|reserve|max|group|host_group|timeout|linger)\w*[ \t]+["\w]`)

// withOptionsHint says how to read a text that is not a policy, if the text looks like an options file.
func withOptionsHint(p *strictyaml.Problem, text string) *strictyaml.Problem {
	if optionsLine().MatchString(text) {
		p.Message += "; if this is a FlexNet options file, use `seatkeeper policy check` or `seatkeeper policy apply` with --from-options"
	}
	return p
}

// PlaceOf returns the file position of the rule with the given index. If the rule index is -1, it returns the position
// of the given group instead. If both indexes are -1, it returns the start of the file.
func (s *Source) PlaceOf(rule, group int) Place {
	switch {
	case rule >= 0 && rule < len(s.OfRule):
		return s.OfRule[rule]
	case group >= 0 && group < len(s.OfGroup):
		return s.OfGroup[group]
	}
	return Place{Line: 1, Column: 1}
}

// ReadUntrusted is like Read but first rejects text that would be expensive to decode. Use it for network input.
func ReadUntrusted(text string) (*Source, *strictyaml.Problem) {
	s, err := read("", []byte(text), strictyaml.DecodePlain[policyFile])
	var wrong *strictyaml.Error
	if errors.As(err, &wrong) {
		return nil, &wrong.Problems[0]
	}
	return s, nil
}

// Problem returns a problem with the given message at this position.
func (p Place) Problem(message string) strictyaml.Problem {
	x := strictyaml.Problem{Message: message, Row: p.Line, Col: p.Column}
	if p.token != nil {
		x.Excerpt = strictyaml.Excerpt(p.token, reflect.TypeFor[policyFile]())
	}
	return x
}

// noteTokens records the position of each value in a YAML tree, keyed by its path.
func noteTokens(path string, node ast.Node, places map[string]*token.Token) {
	switch n := node.(type) {
	case *ast.MappingNode:
		for _, v := range n.Values {
			noteTokens(path, v, places)
		}
		if len(n.Values) > 0 && path != "" {
			places[path] = n.Values[0].Key.GetToken()
		}
	case *ast.MappingValueNode:
		key := n.Key.GetToken().Value
		if path != "" {
			if places[path] == nil {
				places[path] = n.Key.GetToken()
			}
			key = path + "." + key
		}
		places[key] = n.Key.GetToken()
		noteTokens(key, n.Value, places)
	case *ast.SequenceNode:
		for i, v := range n.Values {
			if _, scalar := v.(ast.ScalarNode); !scalar {
				noteTokens(fmt.Sprintf("%s[%d]", path, i), v, places)
			}
		}
	}
}

// rule converts a YAML rule to a lease.Rule of the given kind. If there is an error, the second result is the YAML key
// of the invalid field.
func (r *policyRule) rule(k lease.RuleKind) (x lease.Rule, key string, err error) {
	x = lease.Rule{Kind: k, Feature: r.Feature, Vendor: r.Vendor}
	x.Per, _ = lease.SubjectTypeOf(r.Per)
	if x.Per == lease.Everybody && r.Per != "" {
		return x, "per", fmt.Errorf("per %q is not valid: use user or host", r.Per)
	}
	for t, name := range r.subjects() {
		if name == nil || *name == "" {
			continue
		}
		if x.Who.Type != lease.Everybody {
			return x, lease.SubjectType(t).String(), fmt.Errorf("%s: specify only one of user, host, display, internet, project, group and host_group", k)
		}
		x.Who = lease.Subject{Type: lease.SubjectType(t), Name: *name}
	}
	amount := r.Seats
	other := r.Hours
	word := "seats"
	if k == lease.RuleMaxBorrow {
		amount = r.Hours
		other = r.Seats
		word = "hours"
	}
	switch counted := countsSeats(k); {
	case other != nil || amount != nil && !counted:
		return x, "seats", fmt.Errorf("%s does not accept this seats or hours value", k)
	case counted && amount == nil:
		return x, "", fmt.Errorf("%s: %s is missing", k, word)
	case counted:
		x.Seats = *amount
	}
	if k == lease.RuleProfile {
		return r.profileRule(x)
	}
	if r.Profile+r.Lifespan+r.Grace != "" {
		return x, "lifespan", fmt.Errorf("%s does not accept profile, lifespan or grace", k)
	}
	switch timed := takesTime(k); {
	case r.Time != "" && !timed:
		return x, "time", fmt.Errorf("%s does not accept time", k)
	case timed && r.Time == "":
		return x, "", fmt.Errorf("%s: time is missing; add a value such as time: 10m", k)
	case timed:
		if x.Time, err = parseSpan(r.Time); err != nil {
			return x, "time", fmt.Errorf("%s: %w", k, err)
		}
	}
	return x, "", nil
}

func countsSeats(k lease.RuleKind) bool {
	switch k {
	case lease.RuleMax, lease.RuleReserve, lease.RuleMaxOverdraft, lease.RuleSoftLimit, lease.RuleMaxBorrow, lease.RuleBorrowLow:
		return true
	}
	return false
}

func takesTime(k lease.RuleKind) bool {
	switch k {
	case lease.RuleLinger, lease.RuleMinCheckout, lease.RuleIdleTimeout, lease.RuleMinKill:
		return true
	}
	return false
}

func (r *policyRule) profileRule(x lease.Rule) (lease.Rule, string, error) {
	var err error
	switch {
	case r.Time != "":
		return x, "time", fmt.Errorf("profile does not accept time: set lifespan and grace, or a named profile such as profile: lan")
	case r.Profile != "" && r.Lifespan+r.Grace != "":
		return x, "profile", fmt.Errorf("profile: set either a profile name or lifespan and grace, not both")
	case r.Profile != "":
		named, known := lease.Profiles[r.Profile]
		if !known {
			return x, "profile", fmt.Errorf("unknown profile %q: use default, lan, wan or ci", r.Profile)
		}
		x.Time, x.Grace = named.Lifespan, named.Grace
		return x, "", nil
	case r.Lifespan == "" || r.Grace == "":
		return x, "", fmt.Errorf("profile: set both lifespan and grace, or a named profile such as profile: lan")
	}
	if x.Time, err = parseSpan(r.Lifespan); err != nil {
		return x, "lifespan", err
	}
	if x.Grace, err = parseSpan(r.Grace); err != nil {
		return x, "grace", err
	}
	return x, "", nil
}

// parseSpan parses the duration in a rule.
func parseSpan(s string) (time.Duration, error) {
	d, err := timetext.ParseDuration(s)
	if err == nil && (d < 0 || d%time.Millisecond != 0) {
		return 0, fmt.Errorf("%q is not a valid duration for a rule: use 0 or more whole milliseconds, such as 90s or 1h30m", s)
	}
	return d, err
}

// Write encodes a policy in the format that Read accepts. It leaves out the comments in the policy's text.
func Write(p lease.Policy) ([]byte, error) {
	doc := policyFile{Tenant: p.Tenant, IgnoreCase: p.FoldCase, IgnoreCaseOf: p.FoldCaseOf}
	for _, g := range p.Groups {
		x := policyGroup{Name: g.Name, Members: g.Members, Priority: g.Priority, Vendor: g.Vendor}
		if x.Members == nil {
			x.Members = []string{}
		}
		if g.Hosts {
			doc.HostGroups = append(doc.HostGroups, x)
		} else {
			doc.Groups = append(doc.Groups, x)
		}
	}
	for i := range p.Rules {
		r := &p.Rules[i]
		list := doc.section(r.Kind)
		if list == nil {
			return nil, fmt.Errorf("this build does not support rules of kind %s: upgrade Seatkeeper", r.Kind)
		}
		x := policyRule{Feature: r.Feature, Vendor: r.Vendor, Per: r.Per.String()}
		if names := x.subjects(); r.Who.Type != lease.Everybody && int(r.Who.Type) < len(names) {
			*names[r.Who.Type] = r.Who.Name
		}
		seats := r.Seats
		switch {
		case r.Kind == lease.RuleMaxBorrow:
			x.Hours = &seats
		case countsSeats(r.Kind):
			x.Seats = &seats
		case r.Kind == lease.RuleProfile:
			x.Lifespan = timetext.FormatDuration(r.Time)
			x.Grace = timetext.FormatDuration(r.Grace)
		case takesTime(r.Kind):
			x.Time = timetext.FormatDuration(r.Time)
		}
		*list = append(*list, x)
	}
	return yaml.MarshalWithOptions(doc, yaml.IndentSequence(true))
}
