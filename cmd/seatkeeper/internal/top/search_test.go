package top

import (
	"strings"
	"testing"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"
)

func TestSearchFieldEditsLikeReadline(t *testing.T) {
	ctrl := func(r rune) tea.KeyPressMsg { return tea.KeyPressMsg{Code: r, Mod: tea.ModCtrl} }
	alt := func(r rune) tea.KeyPressMsg { return tea.KeyPressMsg{Code: r, Mod: tea.ModAlt} }
	plain := func(r rune) tea.KeyPressMsg { return tea.KeyPressMsg{Code: r} }
	full := strings.Repeat("é", 120)
	for _, c := range []struct {
		before string // "|" marks the cursor
		key    tea.KeyPressMsg
		after  string
	}{
		{"j|rg", tea.KeyPressMsg{Code: 'ö', Text: "ö"}, "jö|rg"},
		{"a|", tea.KeyPressMsg{Code: tea.KeyExtended, Text: "\x1bb"}, "ab|"},
		{full + "|", tea.KeyPressMsg{Code: 'x', Text: "x"}, full + "|"},
		{"a|", plain(tea.KeyTab), "a|"},
		{"jö|rg", plain(tea.KeyLeft), "j|örg"},
		{"|ann", plain(tea.KeyLeft), "|ann"},
		{"a|nn", plain(tea.KeyRight), "an|n"},
		{"ann|", plain(tea.KeyRight), "ann|"},
		{"an|n", plain(tea.KeyHome), "|ann"},
		{"a|nn", ctrl('e'), "ann|"},
		{"cad ann  |ws1", alt('b'), "cad |ann  ws1"},
		{"cad|  ann ws1", alt('f'), "cad  ann| ws1"},
		{"jö|rg", plain(tea.KeyBackspace), "j|rg"},
		{"|ann", plain(tea.KeyBackspace), "|ann"},
		{"j|örg", plain(tea.KeyDelete), "j|rg"},
		{"ann|", plain(tea.KeyDelete), "ann|"},
		{"cad ann |ws1", ctrl('w'), "cad |ws1"},
		{"cad| ann ws1", alt('d'), "cad| ws1"},
		{"cad |ann", ctrl('u'), "|ann"},
		{"cad| ann", ctrl('k'), "cad|"},
	} {
		left, right, _ := strings.Cut(c.before, "|")
		f := searchField{text: []rune(left + right), cursor: len([]rune(left))}
		f.edit(c.key)
		if got := string(f.text[:f.cursor]) + "|" + string(f.text[f.cursor:]); got != c.after {
			t.Errorf("%s in %q gives %q, want %q", c.key, c.before, got, c.after)
		}
		want := "/" + strings.Replace(c.after, "|", "", 1)
		if got := strings.TrimRight(ansi.Strip(f.view()), " "); got != want {
			t.Errorf("%q is shown as %q, want %q", c.after, got, want)
		}
	}
}
