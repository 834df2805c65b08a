package license

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// site is a ledger with the licenses that were imported from a FlexNet file.
type site struct {
	t        *testing.T
	ledger   *lease.Ledger
	imported Import
	index    uint64
}

func newSite(t *testing.T, license string, policy *lease.Policy) *site {
	s, today := &site{t: t, ledger: lease.NewLedger()}, day(2026, 12, 21)
	s.ledger.Advance(0, today)
	var err error
	s.imported, err = ImportFlexNet([]Source{{Name: "x", Data: []byte(license)}}, ImportOptions{ID: "L", Tenant: "default", Issued: today, Zone: 60, Policy: policy})
	if err != nil && CodeOf(err) != NothingToImport {
		t.Fatal(err)
	}
	for _, d := range s.imported.Documents {
		l, err := Parse(d.Text)
		if err != nil {
			t.Fatal(err)
		}
		s.must(lease.InstallLicense{License: l})
	}
	return s
}

func (s *site) must(c lease.Command) {
	s.t.Helper()
	s.index++
	if r := s.ledger.Apply(s.index, c).Refusal; r != nil {
		s.t.Fatal(r)
	}
}

// try makes comma-separated checkouts and checks their results. Each has the form "user@host feature [refusal reason]".
func (s *site) try(checkouts string) {
	s.t.Helper()
	for text := range strings.SplitSeq(checkouts, ",") {
		words := append(strings.Fields(text), "")
		user, host, _ := strings.Cut(words[0], "@")
		s.index++
		r := s.ledger.Apply(s.index, lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{byte(s.index)}},
			Principal: lease.Principal{User: user, Host: host}, Items: []lease.Item{{Feature: words[1], Count: 1}}}).Refusal
		if (r == nil) != (words[2] == "") || r != nil && string(r.Reason) != words[2] {
			s.t.Errorf("%s: refusal %v", text, r)
		}
	}
	if err := s.ledger.Check(); err != nil {
		s.t.Error(err)
	}
}

func policyOf(t *testing.T, text string) lease.Policy {
	t.Helper()
	o, err := ParseOptions([]byte(text))
	if err != nil || o.Count(Malformed)+o.Count(Unknown) > 0 {
		t.Fatalf("%v\n%s", err, optionsReport(o))
	}
	return o.Policy
}

const (
	tower = "INCREMENT tower acme 1.0 permanent "
	crane = "INCREMENT crane acme 1.0 permanent 7 SIGN=0B\n"
	kit   = "INCREMENT kit acme 1.0 permanent 2 SN=k\nPACKAGE kit acme 1.0 COMPONENTS=\"hook rope:3.0\""
)

func TestFlexNetLineIsImportedCompletelyOrRejected(t *testing.T) {
	for name, c := range map[string]struct{ file, pools, rejection string }{
		"no backslash":              {tower + "uncounted\n HOSTID=0011 SIGN=0A", "", "uncounted and node-locked"},
		"double spaced":             {tower + "uncounted \\\n\n HOSTID=0011", "", "uncounted and node-locked"},
		"a comment between":         {tower + "uncounted\n# page 2\nHOSTID=0011", "", "uncounted and node-locked"},
		"text between":              {tower + "uncounted\nPage 2\nHOSTID=0011", "", `"Page" is not recognized`},
		"lower case":                {tower + "uncounted hostid=0011", "", "uncounted and node-locked"},
		"old host id":               {tower + "0 0123456789AB \"\" HOSTNAME=ws1", "", "uncounted and node-locked"},
		"misspelled key":            {tower + "uncounted HOSTD=0011", "", "may restrict"},
		"a key twice":               {tower + "uncounted HOSTID=ANY HOSTID=0011", "", "appears twice"},
		"the rest is lost":          {tower + "uncounted \\\n" + crane, "crane 1.0 7", "its continuation is missing"},
		"two on one line":           {tower + "5 " + crane, "", "another INCREMENT starts in the middle of this line"},
		"a backslash too many":      {tower + "5 SIGN=0A \\\n" + crane, "crane 1.0 7, tower 1.0 5", ""},
		"wrapped fields and quotes": {"INCREMENT tower acme\n1.0 permanent 5 NOTICE=\"for\nServer rooms\"", "tower 1.0 5", ""},
		"greetings after it":        {crane + "\nKind regards\n", "crane 1.0 7", ""},
		"first half commented out":  {crane + "#" + tower + "5 \\\n SIGN=0A", "crane 1.0 7", ""},
		"wrapped SUPERSEDE":         {tower + "10 ISSUED=1-jan-2025\n" + tower + "12\n SUPERSEDE ISSUED=1-jan-2026", "tower 1.0 12", ""},
		"SUPERSEDE_SIGN":            {tower + "10 SIGN=\"0A 0B\"\n" + tower + "12 SUPERSEDE_SIGN=\"0A 0B\"", "tower 1.0 12", ""},
		"SUPERSEDE_SIGN of two":     {crane + tower + "10 SIGN=0A\n" + tower + "12 SUPERSEDE_SIGN=\"tower:0a,crane:0B\"", "tower 1.0 12", ""},
		"SUPERSEDE_SIGN later":      {tower + "10 SIGN=0A\n" + tower + "12 START=1-jan-2027 SUPERSEDE_SIGN=0A", "tower 1.0 10", ""},
		"SUPERSEDE_SIGN unknown":    {tower + "12 SUPERSEDE_SIGN=0A", "", "no other line has the signature"},
		"rejected package":          {kit + " OPTIONS=SUIT", "", "its package was rejected at x:2"},
		"UPGRADE":                   {tower + "5\nINCREMENT tower acme 1.5 permanent 5\nUPGRADE tower acme 1.0 2.0 permanent 2", "tower 1.0 5, tower 1.5 3, tower 2.0 2", ""},
	} {
		for _, end := range []string{"\n", "\r\n", "\r", "\n\n"} {
			s := newSite(t, strings.ReplaceAll(c.file, "\n", end), nil)
			said := importReport(s.imported)
			if got := poolsText(s.ledger); got != c.pools || (s.imported.Summary()[NotTaken] > 0) != (c.rejection != "") || end != "\n\n" && !strings.Contains(said, c.rejection) {
				t.Errorf("%s, with %q: pools %q\n%s", name, end, got, said)
			}
		}
	}
}

func TestImportedFilesGrantAndRefuseAsFlexNetDoes(t *testing.T) {
	many := ""
	for i := range 200 {
		many += fmt.Sprint(" p", i)
	}
	for name, c := range map[string]struct{ license, options, checkouts string }{
		"package":               {kit, "EXCLUDE kit USER eve", "eve hook excluded, eve rope excluded, ann hook"},
		"version of a package":  {kit, "EXCLUDE kit:VERSION=1 USER eve", "eve rope excluded"},
		"cap on each component": {kit, "MAX 1 kit USER ann", "ann hook, ann rope, ann hook max_reached"},
		"reserved package":      {kit, "RESERVE 1 kit USER ann", "bob rope, eve rope reserved_for_others, ann rope"},
		"also sold alone":       {kit + "\nINCREMENT hook acme 1.0 permanent 1", "EXCLUDE kit USER eve", "eve hook, eve hook no_seats, ann hook"},
		"suite":                 {kit + " OPTIONS=SUITE SUITE_DUP_GROUP=H", "EXCLUDE kit USER eve\nMAX 1 kit USER ann", "ann@a hook, ann@a rope, eve@a hook excluded, ann@b rope max_reached"},
		"large package":         {strings.Replace(kit, "hook", many, 1), "EXCLUDE kit USER eve", "ann p199, eve p199 excluded"},
		"USER_GROUP":            {crane, "USER_GROUP g eve\nGROUP g joe\nEXCLUDE crane USER_GROUP g", "eve crane excluded, joe crane excluded, ann crane"},
		"backslashes":           {crane, "GROUP g eve \\\n\n max joe \\\nEXCLUDE crane \\\n GROUP g", "joe crane excluded, ann crane"},
		"ALL_USERS":             {crane, "MAX 2 crane USER ALL_USERS", "ann crane, ann crane, ann crane max_reached, bob crane"},
		"ALL_HOSTS":             {crane, "MAX 1 crane HOST ALL_HOSTS", "ann@a crane, bob@a crane max_reached, ann@b crane"},
		"ALL_GROUPS":            {crane, "MAX 1 crane GROUP ALL_GROUPS\nGROUP a ann bob\nGROUP b eve", "ann crane, bob crane max_reached, eve crane, eve crane max_reached"},
		"lenient hosts":         {crane, "FQDN_MATCHING lenient\nMAX 1 crane HOST a\nHOST_GROUP g b.lab *.far\nEXCLUDE crane HOST_GROUP g", "u@a crane, u@a.lab crane max_reached, u@b crane excluded, u@b.other crane"},
		"names":                 {"FEATURE A/B:c#1 acme 1.0 permanent 4", "EXCLUDE A/B:c#1 USER eve\nEXCLUDE A/B:c#1:VERSION=1.0 USER joe", "ann A/B:c#1, eve A/B:c#1 excluded, joe A/B:c#1 excluded"},
		"no display":            {tower + "1 DUP_GROUP=UHD", "#", "ann@a tower, ann@a tower, ann@a tower, bob@a tower no_seats"},
		"nine sessions":         {tower + "2 DUP_GROUP=UH", "#", strings.Repeat("ann@a tower,", 9) + "bob@a tower no_seats"},
	} {
		t.Run(name, func(t *testing.T) {
			p := policyOf(t, c.options)
			s := newSite(t, c.license, &p)
			s.must(lease.ApplyPolicy{Policy: p})
			s.try(c.checkouts)
		})
	}
}

func TestOptionsFileRuleCanSelectSeatsByAnyFlexNetAttribute(t *testing.T) {
	long := strings.Repeat("0A1B ", 40)
	for selector, attribute := range map[string]string{
		`"tower VENDOR_STRING=site:A"`: "VENDOR_STRING=site:A", `tower:VENDOR_STRING="` + long + `"`: `VENDOR_STRING="` + long + `"`,
		`tower:SIGN="` + long + `"`: "SIGN=\"\\\n\t" + long + `"`, "tower:KEY=0123456789ab": "0123456789AB", "tower:EXPDATE=01-JAN-2028": "",
		`"tower ISSUER=Acme Inc."`: `ISSUER="Acme Inc."`, "tower:NOTICE=Büro": "NOTICE=B\xfcro", "tower:SN=a:1": "SN=a:1",
		"tower:asset_info=1": "asset_info=1", "tower:dist_info=1": "dist_info=1", "tower:user_info=1": "user_info=1",
	} {
		t.Run(printable(selector), func(t *testing.T) {
			line, p := "INCREMENT tower acme 1.0 1-jan-2028 5 "+attribute+"\n", policyOf(t, "EXCLUDE "+selector+" USER eve")
			alone, both := newSite(t, line, nil), newSite(t, line+tower+"1", &p)
			alone.must(lease.ApplyPolicy{Policy: p})
			alone.try("eve tower excluded, ann tower")
			both.must(lease.ApplyPolicy{Policy: p})
			both.try("eve tower, eve tower no_seats, ann tower")
		})
	}
}

func TestImportOfALargeFlexNetFileKeepsTheAttributesThatPolicyRulesReferTo(t *testing.T) {
	var file strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&file, "INCREMENT f%d acme 1.0 permanent 1 SN=%d NOTICE=%0120d\n", i, i, i)
	}
	p := policyOf(t, "EXCLUDE f7:SN=7 USER eve")
	s := newSite(t, file.String(), &p)
	s.must(lease.ApplyPolicy{Policy: p})
	s.try("eve f7 excluded, eve f8")
}

func TestLastValueWinsIfAFlexNetOptionIsRepeated(t *testing.T) {
	if rules := policyOf(t, "MAX_BORROW_HOURS a 9\nMAX_BORROW_HOURS b 5\nMAX_BORROW_HOURS a 2").Rules; len(rules) != 2 || rules[1].Seats != 2 {
		t.Error(rules)
	}
}

func TestMisspelledAccessRuleInAFlexNetOptionsFileIsAnError(t *testing.T) {
	for _, text := range []string{
		"EXLUDE a USER eve", "GRUOP g eve", "TIMOUT a 900", "DENY a HOST h", "GROUP g eve\n joe", "GROUP g eve, joe", "EXCLUDE a USER “eve”",
		"EXCLUDE a USER ALL_USERS", "EXCLUDE a:VERSION=R1 USER eve", "EXCLUDE a:EXPDATE=soon USER eve", "EXCLUDE a,b USER eve", "FQDN_MATCHING lax",
	} {
		if o, err := ParseOptions([]byte("TIMEOUTALL 900\n" + text)); err != nil || o.Count(Malformed) != 1 {
			t.Errorf("%q: %v\n%s", text, err, optionsReport(o))
		}
	}
}

func TestOptionsFilesOfSeveralVendorsMergeIntoOnePolicy(t *testing.T) {
	s, names := newSite(t, crane+"INCREMENT f1 sampled 1.0 permanent 9", nil), VendorNames{"acme": {"crane"}, "sampled": {"f1"}}
	apply := func(file, text string, wantRemoved int) {
		t.Helper()
		options := policyOf(t, text)
		vendors := names.Candidates(file, options.Rules)
		p, removed := names.Merge(s.ledger.Policy(""), options, vendors[0])
		if len(vendors) != 1 || len(removed) != wantRemoved {
			t.Errorf("%s: vendors %v, removed %v", file, vendors, removed)
		}
		s.must(lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion})
	}
	s.must(lease.ApplyPolicy{Policy: policyOf(t, "EXCLUDE crane USER bob\nEXCLUDEALL USER root")})
	apply("site.opt", "GROUP g eve\nEXCLUDE crane GROUP g\nEXCLUDE crane HOST ws", 1)
	for range 2 {
		apply("sampled.opt", "GROUPCASEINSENSITIVE ON\nGROUP g ann\nINCLUDEALL GROUP G", 0)
		s.try("eve crane excluded, Eve crane excluded, bob@ws crane excluded, bob@WS crane excluded, bob crane, root crane excluded, ANN f1, eve f1 not_included")
	}
	apply("acme.opt", "# no rules", 2)
	s.try("eve crane, eve f1 not_included, Ann f1")
	if groups := s.ledger.Policy("").Groups; len(groups) != 1 {
		t.Errorf("unused groups were kept: %v", groups)
	}
}
