package seatrequest

import (
	"errors"
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A selector names a feature where no flags are available, such as in an annotation or a scheduler's settings. It has the
// form of a policy rule's feature, as in "cad:VARIANT=pro:VERSION=2027.0:VENDOR=acme".

var (
	selectorTerm  = lazyregexp.New(`(?i):(VARIANT|VERSION|VENDOR)=`)
	trailingCount = lazyregexp.New(`=\s*\d+\s*$`)
)

// ErrUnknownTerm is the error for a selector such as "cad:EDITION=pro".
var ErrUnknownTerm = errors.New("only VARIANT, VERSION and VENDOR can follow a feature")

// ParseSelector parses FEATURE[:VERSION], followed by any of :VARIANT=, :VERSION= and :VENDOR=. The item has no count.
func ParseSelector(text string) (*pb.Item, error) {
	parts := selectorTerm().Split(text, -1)
	feature, version := lease.SplitItem(parts[0])
	if feature == "" {
		return nil, errors.New("the feature is missing")
	}
	if strings.Contains(feature, "=") {
		return nil, ErrUnknownTerm
	}
	terms := map[string]string{"VERSION": version}
	for i, match := range selectorTerm().FindAllStringSubmatch(text, -1) {
		key := strings.ToUpper(match[1])
		if terms[key] != "" {
			return nil, fmt.Errorf("the %s is given twice", strings.ToLower(key))
		}
		terms[key] = parts[i+1]
		if terms[key] == "" {
			return nil, fmt.Errorf("%s has no value", key)
		}
	}
	if err := lease.CheckVersion(terms["VERSION"]); err != nil {
		return nil, err
	}
	var vendors []string
	if terms["VENDOR"] != "" {
		vendors = []string{terms["VENDOR"]}
	}
	accept, err := license.ParseAccept(vendors, false, terms["VARIANT"])
	if err != nil {
		return nil, err
	}
	return &pb.Item{Feature: feature, Version: terms["VERSION"], Accept: decode.FormatAccept(accept)}, nil
}

// CutCount splits SELECTOR[=COUNT]. A variant can contain "=", so only a number at the very end is its count.
func CutCount(text string) (selector, count string, counted bool) {
	terms := selectorTerm().FindAllStringIndex(text, -1)
	if terms == nil {
		return strings.Cut(text, "=")
	}
	lastValue := terms[len(terms)-1][1]
	at := trailingCount().FindStringIndex(text[lastValue:])
	if at == nil {
		return text, "", false
	}
	return text[:lastValue+at[0]], text[lastValue+at[0]+1:], true
}

// CutName splits [NAME=]SELECTOR. The name is empty if the text is only a selector.
func CutName(text string) (name, selector string) {
	at := strings.IndexByte(text, '=')
	if term := selectorTerm().FindStringIndex(text); at <= 0 || term != nil && term[1] == at+1 {
		return "", text
	}
	return text[:at], text[at+1:]
}
