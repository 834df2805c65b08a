package license

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	formatName    = "seatkeeper-license/"
	formatVersion = "1"
	formatLine    = formatName + formatVersion
	// attributeKey starts with "#" so that earlier SDKs treat it as a comment instead of rejecting it as an unknown
	// key. Ignoring an attribute is safe, because attributes neither grant nor restrict anything.
	attributeKey = "#@attribute"

	// In a signed file, the keys in prefixedTerms also start with "#@". Sign adds that prefix. Earlier SDKs skip these
	// lines as comments, but the server still enforces them.
	termPrefix       = "#@"
	maxLeaseTimeKey  = "max-lease-time"
	borrowReclaimKey = "borrow-reclaim"
	endAtExpiryKey   = "end-at-expiry"
	namedUsersKey    = "named-users"
	finalKey         = "final"

	// revokedKey has no prefix, because a revocation never reaches an SDK, and an earlier server must refuse it.
	revokedKey = "revoked"
)

var prefixedTerms = []string{maxLeaseTimeKey, borrowReclaimKey, endAtExpiryKey, namedUsersKey, finalKey}

// termOf returns the key of a line that starts with one of prefixedTerms. It returns "" for any other line, including
// a line that already has the "#@" prefix.
func termOf(line string) string {
	if name, _, ok := strings.Cut(line, ":"); ok && slices.Contains(prefixedTerms, name) {
		return name
	}
	return ""
}

// prefixTerms adds termPrefix to the keys that need it in a signed file.
func prefixTerms(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		if termOf(line) != "" {
			out.WriteString(termPrefix)
		}
		out.WriteString(line)
	}
	return out.String()
}

// checkPrefixes rejects a signed document that programs with an earlier SDK could not read.
func checkPrefixes(text string) error {
	for i, line := range strings.Split(text, "\n") {
		if name := termOf(line); name != "" {
			return failAt(BadSyntax, i+1, 1, "a signed file must spell this key %q, because earlier SDKs reject unknown keys: ask the vendor to correct it and sign again",
				termPrefix+name)
		}
	}
	return nil
}

// Parse parses an unsigned document and leaves the license's Text field empty. Errors are of type *Error, with
// the code BadSyntax, UnsupportedFormat, DuplicateSerial or TooLarge.
func Parse(document []byte) (lease.License, error) {
	_, l, err := readDocument(document)
	return l, err
}

// key describes one allowed key of a "key: value" line.
type key[T any] struct {
	name     string
	optional bool
	repeated bool
	set      func(to *T, value string) error
}

var headerKeys = []key[lease.License]{
	{name: "license", set: func(l *lease.License, v string) error { l.ID = v; return checkName(v) }},
	{name: "vendor", set: func(l *lease.License, v string) error { l.Vendor = v; return checkVendor(v) }},
	{name: "tenant", set: func(l *lease.License, v string) error { l.Tenant = v; return checkName(v) }},
	{name: "customer", optional: true, set: func(l *lease.License, v string) error { l.Customer = v; return checkCustomer(v) }},
	{name: "cluster", set: func(l *lease.License, v string) (err error) { l.Cluster, err = parseCluster(v); return err }},
	{name: machineKey, optional: true, repeated: true, set: addMachine},
	{name: "issued", set: func(l *lease.License, v string) (err error) { l.Issued, err = ParseDay(v); return err }},
	{name: finalKey, optional: true, set: func(l *lease.License, v string) (err error) { l.Final, err = parseYes(v); return err }},
	{name: revokedKey, optional: true, set: func(l *lease.License, v string) (err error) { l.Revoked, err = parseYes(v); return err }},
}

var featureKeys = []key[lease.Entitlement]{
	{name: "feature", optional: true, set: func(e *lease.Entitlement, v string) error { e.Feature = v; return checkFeature(v) }},
	{name: "package", optional: true, set: func(e *lease.Entitlement, v string) error { e.Feature = v; return checkFeature(v) }},
	{name: "suite", optional: true, set: func(e *lease.Entitlement, v string) error {
		e.Feature = v
		e.Package.Suite = true
		return checkFeature(v)
	}},
	{name: "version", set: func(e *lease.Entitlement, v string) error { e.Version = v; return checkVersion(v) }},
	{name: "count", set: parseSeats},
	{name: "start", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.Start, err = ParseDay(v); return err }},
	{name: "expiry", set: func(e *lease.Entitlement, v string) (err error) { e.Expiry, err = parseLastDay(v); return err }},
	{name: "serial", set: func(e *lease.Entitlement, v string) error { e.Serial = v; return checkName(v) }},
	{name: "profile", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.Profile, err = parseProfile(v); return err }},
	{name: "share", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.Share, err = parseShare(v); return err }},
	{name: "component", optional: true, repeated: true, set: addComponent},
	{name: "tokens", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.Draw, err = parseTokens(v); return err }},
	{name: "grace", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.GraceDays, err = parseGrace(v); return err }},
	{name: "tz", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.Zone, err = ParseZone(v); return err }},
	{name: "overdraft", optional: true, set: func(e *lease.Entitlement, v string) (err error) {
		e.Overdraft, err = parseNumber(v, "a number of seats", lease.MaxCount)
		return err
	}},
	{name: "borrow", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.BorrowHours, err = parseBorrow(v); return err }},
	{name: "linger", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.LingerMin, err = parseFloor(v); return err }},
	{name: "idle-floor", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.IdleFloor, err = parseFloor(v); return err }},
	{name: "min-checkout", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.MinCheckout, err = parseFloor(v); return err }},
	{name: maxLeaseTimeKey, optional: true, set: func(e *lease.Entitlement, v string) (err error) {
		e.MaxLeaseTime, err = parseMaxLeaseTime(v)
		return err
	}},
	{name: borrowReclaimKey, optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.NoBorrowReclaim, err = parseIsOff(v); return err }},
	{name: endAtExpiryKey, optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.EndAtExpiry, err = parseYes(v); return err }},
	{name: namedUsersKey, optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.NamedUsers, err = parseYes(v); return err }},
	{name: "issued", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.Issued, err = ParseDay(v); return err }},
	{name: "supersedes", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.Supersedes, err = parseNames(v); return err }},
	{name: attributeKey, optional: true, repeated: true, set: addAttribute},
	{name: "variant", optional: true, set: func(e *lease.Entitlement, v string) (err error) { e.Variant, err = parseVariant(v); return err }},
}

func beginsBlock(key string) bool { return key == "feature" || key == "package" || key == "suite" }

// section tracks the header or feature block that is being parsed.
type section[T any] struct {
	name string
	keys []key[T]
	line int // first line of the section
	seen map[string]bool
}

// pair is one "key: value" line.
type pair struct {
	key, value   string
	line, column int // column is where the value starts
}

func (s *section[T]) set(to *T, p pair) error {
	for _, k := range s.keys {
		if k.name != p.key {
			continue
		}
		if s.seen[p.key] && !k.repeated {
			return failAt(BadSyntax, p.line, 1, "%q appears twice in the %s: remove one", p.key, s.name)
		}
		s.seen[p.key] = true
		if err := k.set(to, p.value); err != nil {
			return failAt(BadSyntax, p.line, p.column, "%s: %v", p.key, err)
		}
		return nil
	}
	return failAt(BadSyntax, p.line, 1, "unknown key %.40q in the %s; valid keys: %s", p.key, s.name, s.known())
}

func (s *section[T]) known() string {
	names := make([]string, len(s.keys))
	for i, k := range s.keys {
		names[i] = k.name
	}
	return strings.Join(names, " ")
}

// complete returns an error if a required key is missing.
func (s *section[T]) complete() error {
	for _, k := range s.keys {
		if !k.optional && !s.seen[k.name] {
			return failAt(BadSyntax, s.line, 1, "the %s that begins here has no %q line: add one", s.name, k.name)
		}
	}
	return nil
}

// parser builds a license line by line. It adds an entitlement at the end of each block.
type parser struct {
	license lease.License
	header  section[lease.License]
	block   *section[lease.Entitlement] // nil while in the header
	current lease.Entitlement
	serials map[string]int // serial → line
}

// parse parses normalized text in the syntax of a signed file. Released SDKs and servers have the same parser, so a
// new key must begin with termPrefix, unless they must refuse the file.
func parse(text string) (lease.License, error) {
	p := &parser{
		header:  section[lease.License]{name: "header", keys: headerKeys, line: 1, seen: map[string]bool{}},
		serials: map[string]int{},
	}
	number := 0
	for line := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n") {
		number++
		if err := p.line(number, line); err != nil {
			return lease.License{}, err
		}
	}
	if p.block == nil {
		if err := p.endHeader(); err != nil {
			return lease.License{}, err
		}
		if p.license.Revoked {
			return p.license, nil
		}
		return lease.License{}, failAt(BadSyntax, number, 1, "the license has no features: add a block that begins with \"feature: NAME\"")
	}
	if err := p.endBlock(); err != nil {
		return lease.License{}, err
	}
	return p.license, nil
}

func (p *parser) line(number int, text string) error {
	if number == 1 {
		return checkFormat(text)
	}
	if text == "" {
		return nil
	}
	if err := checkLine(number, text); err != nil {
		return err
	}
	term := termOf(strings.TrimPrefix(text, termPrefix))
	if text[0] == '#' && term == "" && !strings.HasPrefix(text, attributeKey+":") {
		return nil
	}
	kv, err := splitPair(number, text)
	if err != nil {
		return err
	}
	if term != "" {
		kv.key = term
	}
	if beginsBlock(kv.key) {
		if err := p.beginBlock(number, kv.key); err != nil {
			return err
		}
	}
	if p.block == nil {
		return p.header.set(&p.license, kv)
	}
	if err := p.block.set(&p.current, kv); err != nil {
		return err
	}
	if p.forMachines() {
		if err := checkMachineTerm(kv); err != nil {
			return err
		}
	}
	if kv.key == "serial" {
		if before, dup := p.serials[kv.value]; dup {
			return failAt(DuplicateSerial, kv.line, kv.column, "serial %q is already used on line %d: give each feature a unique serial", kv.value, before)
		}
		p.serials[kv.value] = number
	}
	return nil
}

func (p *parser) forMachines() bool { return len(p.license.Machines) > 0 }

// endHeader runs the checks that need the whole header.
func (p *parser) endHeader() error {
	if err := p.header.complete(); err != nil || !p.forMachines() {
		return err
	}
	return checkMachineHeader(&p.license)
}

func (p *parser) beginBlock(number int, kind string) error {
	if p.block == nil {
		if err := p.endHeader(); err != nil {
			return err
		}
	} else if err := p.endBlock(); err != nil {
		return err
	}
	if p.license.Revoked {
		return failAt(BadSyntax, number, 1, "a revocation cannot have features: remove them, or remove the %q line", revokedKey)
	}
	if len(p.license.Entitlements) == lease.MaxEntitlements {
		return tooMany(number)
	}
	p.block = &section[lease.Entitlement]{name: kind + " block", keys: featureKeys, line: number, seen: map[string]bool{}}
	p.current = lease.Entitlement{}
	return nil
}

// endBlock runs the checks that need the whole block, and adds the entitlement to the license.
func (p *parser) endBlock() error {
	if err := p.block.complete(); err != nil {
		return err
	}
	e := p.current
	e.Start = zoned(e.Start, e.Zone)
	e.Expiry = zoned(e.Expiry, e.Zone)
	if p.block.seen["feature"] != (len(e.Package.Components) == 0) {
		return failAt(BadSyntax, p.block.line, 1, "the %s that begins here has the wrong number of \"component\" lines (%d): a package or suite needs at least one, and a feature must have none",
			p.block.name, len(e.Package.Components))
	}
	if e.Expiry != 0 && e.Expiry <= e.Start {
		return failAt(BadSyntax, p.block.line, 1, "feature %q expires before it starts: correct one of the dates", e.Feature)
	}
	if e.Profile == (lease.Profile{}) {
		e.Profile = lease.DefaultProfile
	}
	if e.Share == (lease.ShareRule{}) {
		e.Share = lease.DefaultShareRule
	}
	if r := e.Check(); r != nil {
		return failAt(BadSyntax, p.block.line, 1, "%s", r.Message)
	}
	if p.forMachines() {
		if err := checkMachineSeats(&e, p.block.line); err != nil {
			return err
		}
	}
	p.license.Entitlements = append(p.license.Entitlements, e)
	return nil
}

func checkFormat(text string) error {
	if text == formatLine {
		return nil
	}
	if version, ok := strings.CutPrefix(text, formatName); ok && isDigits(version) {
		return failAt(UnsupportedFormat, 1, 1, "license format version %.20q is not supported: upgrade Seatkeeper, or ask the vendor for format %s",
			version, formatVersion)
	}
	if strings.HasPrefix(text, formatLine) {
		if err := checkLine(1, text); err != nil {
			return err
		}
		return failAt(BadSyntax, 1, len(formatLine)+1, "%.40q follows %q: remove it, or move it to its own line", text[len(formatLine):], formatLine)
	}
	if strings.HasPrefix(strings.ReplaceAll(text, "\x00", ""), formatLine) { // UTF-16 without a byte order mark
		return failAt(BadSyntax, 1, 1, plaintext.NotUTF8)
	}
	return failAt(BadSyntax, 1, 1, "not a Seatkeeper license: the first line must be %q", formatLine)
}

// checkLine rejects invisible characters, and lines that are too long for email.
func checkLine(number int, text string) error {
	if len(text) > maxLineBytes {
		return failAt(BadSyntax, number, 1, "the line has %d bytes, but the limit is %d: shorten or split it", len(text), maxLineBytes)
	}
	if strings.HasPrefix(text, signatureMark) {
		return failAt(BadSyntax, number, 1, "the document is already signed: remove the signature line to sign it again")
	}
	column := 0
	for i, r := range text {
		column++
		if r == utf8.RuneError && !strings.HasPrefix(text[i:], string(utf8.RuneError)) {
			return failAt(BadSyntax, number, column, plaintext.NotUTF8)
		}
		if !unicode.IsPrint(r) {
			return failAt(BadSyntax, number, column, "invisible character %U: remove it or use a space", r)
		}
	}
	return nil
}

// splitPair parses "key: value". Extra spaces after the colon are allowed for alignment.
func splitPair(number int, text string) (pair, error) {
	name, rest, ok := strings.Cut(text, ":")
	if !ok || name == "" {
		return pair{}, failAt(BadSyntax, number, 1, "%.40q is not \"key: value\": correct the line, or begin it with # as a comment", text)
	}
	value := strings.TrimLeft(rest, " ")
	column := utf8.RuneCountInString(text) - utf8.RuneCountInString(value) + 1
	switch {
	case value == "":
		return pair{}, failAt(BadSyntax, number, column, "%.40q has no value: add one", name)
	case value == rest:
		return pair{}, failAt(BadSyntax, number, column, "no space after %.40q: write \"key: value\"", name+":")
	}
	return pair{key: name, value: value, line: number, column: column}, nil
}
