package policyfile

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
)

// Earlier releases read durations with time.ParseDuration, which has no days.
func TestPolicyDurationsInDaysAreAcceptedButWrittenBackAsHours(t *testing.T) {
	src, err := Read("p.yaml", []byte("profile: [{lifespan: 1d, grace: 1 min}]\nlinger: [{time: 1d12h}]\nidle_timeout: [{time: 2 weeks}]\n"))
	if err != nil {
		t.Fatal(err)
	}
	var got []time.Duration
	for _, r := range src.Policy.Rules {
		got = append(got, r.Time+r.Grace)
	}
	if want := []time.Duration{24*time.Hour + time.Minute, 36 * time.Hour, 336 * time.Hour}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	text, err := Write(src.Policy)
	if want := "profile:\n  - lifespan: 24h\n    grace: 1m\nlinger:\n  - time: 36h\nidle_timeout:\n  - time: 336h\n"; err != nil || string(text) != want {
		t.Errorf("written as\n%s%v", text, err)
	}
}

func TestPolicyFileReadsTheSameAfterAnEditorChangesItsEncodingOrWhitespace(t *testing.T) {
	text := "# Büro\n" + strings.Replace(everyRule, "[ann,", "[jörg,", 1) + "tenant: lab # ours\n"
	want, err := Read("p.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	noBreak := strings.ReplaceAll(text, " ", "\u00a0")
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	for how, form := range map[string]string{
		"no-break spaces":                 noBreak,
		"a no-break space after each key": strings.ReplaceAll(text, ": ", "\u00a0: "),
		"trailing no-break spaces":        strings.ReplaceAll(text, "\n", "\u00a0\n"),
		"trailing spaces and CRLF":        strings.ReplaceAll(text, "\n", "  \r\n"),
		"zero-width spaces":               strings.ReplaceAll(text, "ann", "ann\u200b"),
		"UTF-16":                          wide,
	} {
		if got, err := Read("p.yaml", []byte(form)); err != nil || !reflect.DeepEqual(got.Policy, want.Policy) {
			t.Errorf("%s: %v", how, err)
		}
	}
}

// The limits on an untrusted policy file must apply to the decoded text, so that an encoding such as UTF-16 cannot bypass them.
func TestLimitsOnAnUntrustedPolicyFileApplyAfterItsTextIsDecoded(t *testing.T) {
	nested := "max:\n" + strings.Repeat("- ", 100)
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(nested)
	for text, want := range map[string]string{strings.ReplaceAll(nested, " ", "\u00a0"): "nested too deeply", wide: "valid UTF-8", wide[2:]: "not UTF-8"} {
		if _, wrong := ReadUntrusted(text); wrong == nil || !strings.Contains(wrong.Message, want) {
			t.Errorf("%.20q: %v", text, wrong)
		}
	}
}
