package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/hint"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/internal/strictyaml"
)

// maxConfigBytes limits the size of a config file. A file above the limit is probably not a config file.
const maxConfigBytes = 1 << 20

// Loaded is a Config together with the source of each value.
type Loaded struct {
	Config
	File string
	// Origin maps each key that was set explicitly to the source of its value.
	Origin map[string]string
	// Node is the node on this host, if UseLocalNode has found that the settings lead to it.
	Node *LocalNode
	// defaultAddress is true if the config file has the default address or none, and nothing overrides it.
	defaultAddress bool
	// The places map holds the position of each key's value in the config file, for error messages.
	places map[string]*token.Token
	// ignoresToken is true if a vendor's saved connection has displaced a general access token.
	ignoresToken bool
}

// An invalid flag or environment variable is reported with the same error types as a mistake in the YAML file.
type (
	Error   = strictyaml.Error
	Problem = strictyaml.Problem
)

// Load merges the defaults, the config file (if file is not empty), environment variables and flags. Load checks only
// the syntax of the values. Call Validate to check whether a server can run with the values.
func Load(file string, lookupEnv func(string) (string, bool), flags map[string]string) (*Loaded, error) {
	l := &Loaded{Config: Default(), File: file, Origin: map[string]string{}, places: map[string]*token.Token{}}
	if file != "" {
		if err := l.readFile(); err != nil {
			return nil, err
		}
	}
	for _, f := range l.Fields() {
		source, value := "", ""
		if f.secret {
			var err error
			if source, value, err = f.secretFile(lookupEnv); err != nil {
				return nil, err
			}
		}
		if v, ok := lookupEnv(f.env); ok && v != "" {
			source, value = "env "+f.env, v
		}
		if v, ok := flags[f.Key]; ok {
			source, value = "flag", v
		}
		if source == "" {
			continue
		}
		if err := f.set(value); err != nil {
			return nil, &Error{Problems: []Problem{{Key: f.Key, Message: fmt.Sprintf("%s (%s): %v", f.Key, source, err)}}}
		}
		l.Origin[f.Key] = source
	}
	l.completeBackups()
	if err := l.expandString(); err != nil {
		return nil, err
	}
	if l.Client.MembersFrom != "" && !l.overridden("client.addr") {
		l.Client.addAddresses(savedMembers(l.Client.MembersFrom))
	}
	l.defaultAddress = l.Client.Addr == Default().Client.Addr && !l.overridden("client.addr")
	return l, nil
}

// OnlyForClients reports whether the config file has a client section, and no settings of a server.
func (l *Loaded) OnlyForClients() bool { return l.places["client"] != nil && !l.hasServerSettings() }

func (l *Loaded) hasServerSettings() bool {
	for key := range l.places {
		if section, _, _ := strings.Cut(key, "."); !slices.Contains([]string{"client", "agent", "mirror", "log"}, section) {
			return true
		}
	}
	return false
}

// Check runs Validate and adds the line and column to each problem.
func (l *Loaded) Check() error {
	return l.refused(l.Validate())
}

// CheckAgent is like Check, but validates only the settings that an agent uses.
func (l *Loaded) CheckAgent() error {
	var found []Problem
	bad := func(key, format string, args ...any) {
		found = append(found, Problem{Key: key, Message: key + ": " + fmt.Sprintf(format, args...)})
	}
	l.Agent.validate(bad)
	l.Log.validate(bad)
	return l.refused(found)
}

// CheckTrustedKeys is like Check, but validates only trusted_keys.
func (l *Loaded) CheckTrustedKeys() error {
	var found []Problem
	l.validateTrustedKeys(func(key, format string, args ...any) {
		found = append(found, Problem{Key: key, Message: key + ": " + fmt.Sprintf(format, args...)})
	})
	return l.refused(found)
}

// refused combines the config problems into one error that says where each invalid value was set. The error is nil if
// there are no problems.
func (l *Loaded) refused(found []Problem) error {
	if len(found) == 0 {
		return nil
	}
	for i := range found {
		p := &found[i]
		tk := l.places[p.Key]
		if key, _, _ := strings.Cut(p.Key, "["); l.overridden(key) { // a list is overridden as a whole
			p.Message += " (from " + l.Origin[key] + ")"
			continue
		}
		if tk == nil {
			continue
		}
		p.Row = tk.Position.Line
		p.Col = tk.Position.Column
		p.Excerpt = strictyaml.Excerpt(tk, reflect.TypeFor[Config]())
	}
	return &Error{File: l.File, Problems: found}
}

func (l *Loaded) overridden(key string) bool {
	return strings.HasPrefix(l.Origin[key], "env ") || l.Origin[key] == "flag"
}

func (l *Loaded) readFile() error {
	fail := func(p Problem) error { return &Error{File: l.File, Problems: []Problem{p}} }
	data, err := fileio.ReadLimited(l.File, maxConfigBytes)
	if errors.Is(err, fs.ErrPermission) {
		return fail(Problem{Message: files.Message(err) + ": " + hint.UnreadableConfig(l.File)})
	}
	if err != nil {
		return fail(Problem{Message: files.Message(err) + ": create a config file with `seatkeeper config init`"})
	}
	body, wrong := strictyaml.Decode(data, &l.Config)
	if wrong != nil {
		return fail(*wrong)
	}
	l.notePlaces("", body)
	return nil
}

func (l *Loaded) notePlaces(prefix string, node ast.Node) {
	switch n := node.(type) {
	case *ast.MappingNode:
		for _, v := range n.Values {
			l.notePlaces(prefix, v)
		}
	case *ast.MappingValueNode:
		key := n.Key.GetToken().Value
		if prefix != "" {
			key = prefix + "." + key
		}
		l.places[key] = n.Key.GetToken()
		if _, null := n.Value.(*ast.NullNode); !null {
			l.places[key] = n.Value.GetToken()
		}
		l.Origin[key] = fmt.Sprintf("%s:%d", l.File, n.Key.GetToken().Position.Line)
		l.notePlaces(key, n.Value)
	case *ast.SequenceNode:
		for i, v := range n.Values {
			l.places[fmt.Sprintf("%s[%d]", prefix, i)] = v.GetToken()
		}
	}
}

// A field is one setting of the config file.
type field struct {
	Key, env string
	secret   bool
	Value    reflect.Value
}

// Fields returns all config values in the order of the config file.
func (l *Loaded) Fields() []field { return fieldsOf("", reflect.ValueOf(&l.Config).Elem()) }

func fieldsOf(prefix string, v reflect.Value) []field {
	var list []field
	for i := range v.NumField() {
		sf := v.Type().Field(i)
		name, _, _ := strings.Cut(sf.Tag.Get("yaml"), ",")
		if name == "-" {
			continue
		}
		key := prefix + name
		if sf.Type.Kind() == reflect.Struct {
			list = append(list, fieldsOf(key+".", v.Field(i))...)
			continue
		}
		f := field{Key: key, env: sf.Tag.Get("env"), secret: sf.Tag.Get("secret") != "", Value: v.Field(i)}
		if f.env == "" {
			f.env = "SEATKEEPER_" + strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
		}
		list = append(list, f)
	}
	return list
}

// secretFile reads a secret from the file that a variable such as SEATKEEPER_TOKEN_FILE names. Containers usually
// receive secrets in files, because many tools display a process's environment. If the setting is a list, each line of
// the file is one item.
func (f field) secretFile(lookupEnv func(string) (string, bool)) (source, value string, err error) {
	name, _ := lookupEnv(f.env + "_FILE")
	if name == "" {
		return "", "", nil
	}
	source = "env " + f.env + "_FILE"
	text, err := fileio.ReadLimited(name, maxConfigBytes)
	if err != nil {
		return "", "", &Error{Problems: []Problem{{Key: f.Key, Message: fmt.Sprintf("%s (%s): %s: %s", f.Key, source, name, files.Message(err))}}}
	}
	value = plaintext.Value(text)
	if value == "" {
		return "", "", &Error{Problems: []Problem{{Key: f.Key, Message: fmt.Sprintf("%s (%s): %s is empty", f.Key, source, name)}}}
	}
	if _, list := f.Value.Interface().([]string); list {
		value = strings.Join(strings.Fields(value), ",")
	}
	return source, value, nil
}

// set parses the text of an environment variable or flag and stores it in the field.
func (f field) set(s string) error {
	switch v := f.Value.Addr().Interface().(type) {
	case *CommandLine:
		*v = shellLine(s)
		return nil
	case *HeaderLines:
		*v = headerLines(s)
		return nil
	}
	switch f.Value.Kind() {
	case reflect.String:
		f.Value.SetString(s)
	case reflect.Int:
		n, err := strconv.Atoi(s)
		if err != nil {
			return fmt.Errorf("%q is not a valid integer", s)
		}
		f.Value.SetInt(int64(n))
	case reflect.Float64:
		x, err := strconv.ParseFloat(s, 64)
		if err != nil {
			return fmt.Errorf("%q is not a valid number", s)
		}
		f.Value.SetFloat(x)
	case reflect.Bool:
		b, err := strconv.ParseBool(s)
		if err != nil {
			return fmt.Errorf("invalid value %q: use true or false", s)
		}
		f.Value.SetBool(b)
	case reflect.Slice:
		f.Value.Set(reflect.ValueOf(SplitList(s)))
	case reflect.Map:
		numbers := map[string]int{}
		for _, part := range SplitList(s) {
			name, value, _ := strings.Cut(part, "=")
			n, err := strconv.Atoi(value)
			if err != nil {
				return fmt.Errorf("invalid item %q: use a comma-separated list of NAME=NUMBER", part)
			}
			numbers[name] = n
		}
		f.Value.Set(reflect.ValueOf(numbers))
	default:
		return fmt.Errorf("cannot be set by a flag or an environment variable")
	}
	return nil
}

// Text formats the value for display. A secret is shown only as "(set)".
func (f field) Text() string {
	if f.secret && f.Value.Len() > 0 {
		return "(set)"
	}
	switch v := f.Value.Interface().(type) {
	case []string:
		return strings.Join(v, ",")
	case CommandLine:
		return strings.Join(v, " ")
	case HeaderLines:
		return strings.Join(v, "\n")
	case map[string]int:
		var list []string
		for _, name := range slices.Sorted(maps.Keys(v)) {
			list = append(list, fmt.Sprintf("%s=%d", name, v[name]))
		}
		return strings.Join(list, ",")
	}
	return fmt.Sprint(f.Value.Interface())
}

func SplitList(s string) []string {
	var list []string
	for part := range strings.SplitSeq(s, ",") {
		part = strings.TrimSpace(part)
		if part != "" {
			list = append(list, part)
		}
	}
	return list
}
