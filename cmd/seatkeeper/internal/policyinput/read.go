package policyinput

import (
	"encoding/json"
	"errors"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/strictyaml"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/policyfile"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// ReadValid reads a policy file and returns an error if the policy is invalid.
func ReadValid(a *cli.App, name string, fromOptions bool) (*policyfile.Source, []license.OptionsLine, error) {
	src, account, err := Read(a, name, fromOptions)
	if err != nil {
		return nil, nil, err
	}
	if err := refuseWrongLines(name, account); err != nil {
		return nil, nil, err
	}
	if found := src.Policy.Faults(); len(found) > 0 {
		at := src.PlaceOf(found[0].Rule, found[0].Group)
		return nil, nil, &config.Error{File: name, Problems: []config.Problem{at.Problem(found[0].Message + "; nothing changed")}}
	}
	return src, account, nil
}

// Read reads a policy file. If fromOptions is true, the file is a FlexNet options file, and Read also
// reports how each line was converted.
func Read(a *cli.App, name string, fromOptions bool) (*policyfile.Source, []license.OptionsLine, error) {
	data, err := a.ReadFile(name, policyfile.MaxBytes)
	if err != nil {
		return nil, nil, err
	}
	if !fromOptions {
		src, err := parsePolicy(a, name, data)
		return src, nil, err
	}
	o, err := license.ParseOptions(data)
	if err != nil {
		var e *license.Error
		if errors.As(err, &e) && e.Line > 0 {
			return nil, nil, cli.Exitf(cli.ExitConfig, "%s:%d:%d: %s", name, e.Line, e.Column, e.Message)
		}
		return nil, nil, cli.Exitf(cli.ExitConfig, "%s: %w", name, err)
	}
	src := &policyfile.Source{Policy: o.Policy}
	at := func(line int) policyfile.Place {
		return policyfile.Place{Line: o.Lines[line].Line, Column: o.Lines[line].Column}
	}
	for _, l := range o.OfRule {
		src.OfRule = append(src.OfRule, at(l))
	}
	for _, l := range o.OfGroup {
		src.OfGroup = append(src.OfGroup, at(l))
	}
	return src, o.Lines, nil
}

// parsePolicy reads a policy file, or the JSON or YAML output of "policy show".
func parsePolicy(a *cli.App, name string, data []byte) (*policyfile.Source, error) {
	src, err := policyfile.Read(name, data)
	if err == nil {
		src.Export = exportOfText(src)
	} else if text, ok := shownPolicy(data); ok {
		if src, err = policyfile.Read(name, text); err == nil {
			src.Text = "" // this output has no comments, which must not remove the current ones
			src.Export = exportOfOutput(data)
		}
	}
	if err != nil {
		return nil, err
	}
	tenant := src.Policy.Tenant
	if configured := a.Cfg.Client.Tenant; a.TenantFlag() == "" && tenant != "" && configured != tenant && configured != lease.DefaultTenant {
		a.Warnf("%s is for tenant %s, although the settings select tenant %s", name, tenant, configured)
	}
	return src, nil
}

// shownPolicy converts the JSON or YAML output of "policy show" to a policy file. It reports false for other input.
func shownPolicy(data []byte) (text []byte, ok bool) {
	var shown pb.PolicyGetResponse
	if !json.Valid(data) {
		var body any
		if _, problem := strictyaml.Decode(data, &body); problem != nil {
			return nil, false
		}
		data, _ = json.Marshal(body)
	}
	if protojson.Unmarshal(data, &shown) != nil || shown.Policy == nil {
		return nil, false
	}
	p, err := OfMessage(shown.Policy)
	if err == nil {
		text, err = policyfile.Write(p)
	}
	return text, err == nil
}

// refuseWrongLines returns an error that names the first malformed line of an options file, or nil if there is none.
func refuseWrongLines(name string, account []license.OptionsLine) error {
	wrong := 0
	var first license.OptionsLine
	for _, l := range account {
		if l.Fate == license.Malformed {
			wrong++
			if wrong == 1 {
				first = l
			}
		}
	}
	switch wrong {
	case 0:
		return nil
	case 1:
		return cli.Exitf(cli.ExitConfig, "%s:%d:%d: %s; nothing changed", name, first.Line, first.Column, first.Becomes)
	}
	return cli.Exitf(cli.ExitConfig, "%s:%d:%d: %s (and %d more; list them with `seatkeeper policy check --from-options %s`); nothing changed", name, first.Line, first.Column, first.Becomes, wrong-1, name)
}

// TenantOf returns the tenant named in the policy file, or the configured tenant if the file names none.
func TenantOf(a *cli.App, src *policyfile.Source) string {
	if src.Policy.Tenant != "" {
		return src.Policy.Tenant
	}
	return a.Cfg.Client.Tenant
}

// Message converts a policy to its API message.
func Message(p lease.Policy) *pb.Policy {
	x := &pb.Policy{Tenant: p.Tenant, IgnoreCase: p.FoldCase, IgnoreCaseOf: p.FoldCaseOf}
	for _, g := range p.Groups {
		x.Groups = append(x.Groups, &pb.PolicyGroup{Name: g.Name, Hosts: g.Hosts, Members: g.Members, Priority: int32(g.Priority), Vendor: g.Vendor})
	}
	for _, r := range p.Rules {
		x.Rules = append(x.Rules, &pb.PolicyRule{
			Kind: r.Kind.String(), Feature: r.Feature, WhoType: r.Who.Type.String(), Who: r.Who.Name, Seats: int32(r.Seats),
			TimeMs: uint64(r.Time.Milliseconds()), GraceMs: uint64(r.Grace.Milliseconds()), Vendor: r.Vendor, Per: r.Per.String(),
		})
	}
	return x
}

// OfMessage converts an API message to a policy. It fails if this version does not know one of the rules.
func OfMessage(x *pb.Policy) (lease.Policy, error) {
	p := lease.Policy{Tenant: x.GetTenant(), Version: x.GetVersion(), FoldCase: x.GetIgnoreCase(), FoldCaseOf: x.GetIgnoreCaseOf()}
	for _, g := range x.GetGroups() {
		p.Groups = append(p.Groups, lease.PolicyGroup{Name: g.Name, Hosts: g.Hosts, Members: g.Members, Priority: int(g.Priority), Vendor: g.Vendor})
	}
	for _, r := range x.GetRules() {
		kind, ok := lease.RuleKindOf(r.Kind)
		who, named := lease.SubjectTypeOf(r.WhoType)
		per, counted := lease.SubjectTypeOf(r.Per)
		if !ok || !named && r.WhoType != "" || !counted && r.Per != "" {
			return p, cli.Exitf(cli.ExitError1, "this version of seatkeeper does not support the policy's %q rule: upgrade it, or use -o json", r.Kind)
		}
		p.Rules = append(p.Rules, lease.Rule{
			Kind: kind, Feature: r.Feature, Who: lease.Subject{Type: who, Name: r.Who}, Seats: int(r.Seats), Vendor: r.Vendor, Per: per,
			Time: time.Duration(r.TimeMs) * time.Millisecond, Grace: time.Duration(r.GraceMs) * time.Millisecond,
		})
	}
	return p, nil
}
