package invariants

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/fsmtest"
	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// neverGenerated lists the commands and fields that the random command generator need not produce, each with the reason. A key
// matches every name that ends with it.
var neverGenerated = map[string]string{
	"message RaiseVersion": "each property decides which log versions its programs use",

	"Policy.Version":    "the ledger numbers the policies",
	"License.Machines":  "a server never installs a machine license",
	"License.Partition": "the ledger assigns partitions",

	"Terms.Suite":            "it is valid only in the lines that the ledger derives from a suite",
	"Draw.Suite":             "it is valid only in the lines that the ledger derives from a suite",
	"Draw.Version":           "it is valid only in the lines that the ledger derives from a suite",
	"Only.IP":                "a booking that has it is refused",
	"Only.Display":           "a booking that has it is refused",
	"Only.VendorDefined":     "a booking that has it is refused",
	"Identity.Display":       "a booking that has it is refused",
	"Identity.VendorDefined": "a booking that has it is refused",

	"Leave.Session.Seq":   "only checkouts and check-ins are numbered",
	"Renew.Session.Seq":   "only checkouts and check-ins are numbered",
	"Replaces.Seq":        "only checkouts and check-ins are numbered",
	"Restore.BackupIndex": "only the audit log reads it",
	"Restore.BackupHash":  "only the audit log reads it",
}

// The random command generator must produce every command, field and kind of policy rule. If this test fails after you have added
// one, generate it in package generator, and extend the invariant checks to handle it.
func TestRandomGeneratorProducesEveryCommandFieldAndRuleType(t *testing.T) {
	const mostPrograms = 500
	inputs := newCoverage()
	p := property{program: func(r *run) {
		c := r.newClusterWith(0)
		c.observe = inputs.add
		g := generator.New(r.Run, c, generator.Everything&^generator.Malformed, generator.Tenants...)
		for range r.Steps(200) {
			g.Step()
		}
	}}
	for seed := uint64(0); seed < mostPrograms && len(inputs.missing()) > 0; seed++ {
		if failure := p.at(fsm.LatestVersion).Try(seed); failure != nil {
			t.Fatalf("seed %d: %v", seed, failure)
		}
	}
	for _, name := range inputs.missing() {
		t.Errorf("no successful command has %s", name)
	}
	for suffix := range neverGenerated {
		needed := false
		for name, generated := range inputs {
			needed = needed || !generated && strings.HasSuffix(name, suffix)
		}
		if !needed {
			t.Errorf("remove %q from neverGenerated, because it is generated or does not exist", suffix)
		}
	}
}

// A coverage records for each input whether a successful command has used it. An input is a message of the log format, a
// field of a command with a value other than zero, a kind of rule or a type of subject.
type coverage map[string]bool

func newCoverage() coverage {
	c := coverage{}
	messages := (&logv1.Command{}).ProtoReflect().Descriptor().Oneofs().Get(0).Fields()
	for i := range messages.Len() {
		c[fmt.Sprint("message ", messages.Get(i).Message().Name())] = false
	}
	for n := range 255 {
		kind := lease.RuleKind(n + 1)
		if _, exists := lease.RuleKindOf(kind.String()); exists {
			c[fmt.Sprint("rule ", kind)] = false
		}
		subject := lease.SubjectType(n + 1)
		if _, exists := lease.SubjectTypeOf(subject.String()); exists {
			c[fmt.Sprint("subject ", subject)] = false
		}
	}
	return c
}

func (c coverage) add(s result) {
	if !s.ok() {
		return
	}
	data, err := fsmtest.Batch(0, 0, 0, []lease.Command{s.cmd})
	check(err)
	entry, err := fsm.Decode(data)
	check(err)
	encoded := entry.Commands[0].ProtoReflect()
	c[fmt.Sprint("message ", encoded.WhichOneof(encoded.Descriptor().Oneofs().Get(0)).Message().Name())] = true

	if apply, ok := s.cmd.(lease.ApplyPolicy); ok {
		for _, rule := range apply.Policy.Rules {
			c[fmt.Sprint("rule ", rule.Kind)] = true
			c[fmt.Sprint("subject ", rule.Who.Type)] = true
		}
	}
	c.addFields(reflect.TypeOf(s.cmd).Name(), reflect.ValueOf(s.cmd))
}

// addFields records for each nested field of v whether it is nonzero, under a name such as "Checkout.Items.Accept.Bound". The
// fields behind an empty slice or a nil pointer are recorded too.
func (c coverage) addFields(name string, v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() {
				c.addFields(name+"."+field.Name, v.Field(i))
			}
		}
	case kind == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		c.addFields(name, reflect.Zero(v.Type().Elem()))
		for i := range v.Len() {
			c.addFields(name, v.Index(i))
		}
	case kind == reflect.Pointer && v.IsNil():
		c.addFields(name, reflect.Zero(v.Type().Elem()))
	case kind == reflect.Pointer:
		c.addFields(name, v.Elem())
	default:
		c[name] = c[name] || !v.IsZero()
	}
}

// missing returns the commands, fields, rule kinds and subject types that were never generated and that neverGenerated does not
// exempt.
func (c coverage) missing() (names []string) {
	exempt := slices.Collect(maps.Keys(neverGenerated))
	for name, generated := range c {
		if !generated && !slices.ContainsFunc(exempt, func(suffix string) bool { return strings.HasSuffix(name, suffix) }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
