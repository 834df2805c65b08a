package policyfile

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/goccy/go-yaml"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/lease"
)

// ErrOtherPolicy is returned for a text that does not describe the policy that it came with.
var ErrOtherPolicy = errors.New("the text describes another policy")

var (
	comment = lazyregexp.New(`(?m)(^|\s)#`)
	// firstKey matches everything before the first key of a file.
	firstKey = lazyregexp.New(`\A(?:[ \t]*(?:#.*|---.*|%.*)?\n)*`)
)

// CommentedText returns the text to store with a policy, or "" if it has no comments. The result always names the tenant, so
// that a copy of it is never applied to another one by accident.
func CommentedText(text string, p lease.Policy) (string, error) {
	text = withoutHeaders(plaintext.LineFeeds(text))
	if !comment().MatchString(text) {
		return "", nil
	}
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' { // the text is printed to terminals
			return unicode.ReplacementChar
		}
		return r
	}, strings.TrimRight(text, "\n")) + "\n"
	src, err := readStored(text)
	if err != nil {
		return "", err
	}
	if src.Policy.Tenant == "" {
		line, err := yaml.Marshal(map[string]string{"tenant": p.Tenant})
		if err != nil {
			return "", err
		}
		start := len(firstKey().FindString(text))
		if !strings.Contains(text[:start], "---") { // a comment above the first key belongs to that key
			start = 0
		}
		text = text[:start] + string(line) + text[start:]
		if src, err = readStored(text); err != nil {
			return "", errors.New("the key tenant cannot be added to this layout; add it to the file yourself")
		}
	}
	if !Same(src.Policy, p) {
		return "", ErrOtherPolicy
	}
	return text, nil
}

func readStored(text string) (*Source, error) {
	if len(text) > lease.MaxPolicyText {
		return nil, fmt.Errorf("the text is larger than %d KiB", lease.MaxPolicyText>>10)
	}
	src, problem := ReadUntrusted(text)
	if problem != nil {
		return nil, errors.New(problem.Message)
	}
	return src, nil
}

// Same reports whether two policies have the same tenant, groups and rules.
func Same(a, b lease.Policy) bool {
	x, errA := Write(a)
	y, errB := Write(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}
