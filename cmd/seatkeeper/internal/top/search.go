package top

import (
	"slices"
	"unicode"

	tea "charm.land/bubbletea/v2"
)

const (
	// maxSearchLength is the number of characters that the search field accepts.
	maxSearchLength = 120
	searchHint      = "user, host, display, feature or handle"
)

// searchField is a one-line text editor with the usual readline keys. The text input of charm.land/bubbles is not used,
// because its clipboard library searches PATH at the start of every command.
type searchField struct {
	text   []rune
	cursor int // an index into text, or its length
}

func (f *searchField) value() string { return string(f.text) }

// edit applies a key press.
func (f *searchField) edit(key tea.KeyPressMsg) {
	previous := max(f.cursor-1, 0)
	next := min(f.cursor+1, len(f.text))
	switch key.String() {
	case "left", "ctrl+b":
		f.cursor = previous
	case "right", "ctrl+f":
		f.cursor = next
	case "alt+left", "ctrl+left", "alt+b":
		f.cursor = f.wordStart()
	case "alt+right", "ctrl+right", "alt+f":
		f.cursor = f.wordEnd()
	case "home", "ctrl+a":
		f.cursor = 0
	case "end", "ctrl+e":
		f.cursor = len(f.text)
	case "backspace", "ctrl+h":
		f.remove(previous, f.cursor)
	case "delete", "ctrl+d":
		f.remove(f.cursor, next)
	case "alt+backspace", "ctrl+backspace", "ctrl+w":
		f.remove(f.wordStart(), f.cursor)
	case "alt+delete", "ctrl+delete", "alt+d":
		f.remove(f.cursor, f.wordEnd())
	case "ctrl+u":
		f.remove(0, f.cursor)
	case "ctrl+k":
		f.remove(f.cursor, len(f.text))
	default:
		f.insert(key.Text)
	}
}

func (f *searchField) insert(text string) {
	for _, r := range text {
		if len(f.text) < maxSearchLength && !unicode.IsControl(r) && r != unicode.ReplacementChar {
			f.text = slices.Insert(f.text, f.cursor, r)
			f.cursor++
		}
	}
}

func (f *searchField) remove(from, to int) {
	f.text = slices.Delete(f.text, from, to)
	f.cursor = from
}

// wordStart returns the position at which the word before the cursor starts.
func (f *searchField) wordStart() int {
	i := f.cursor
	for i > 0 && unicode.IsSpace(f.text[i-1]) {
		i--
	}
	for i > 0 && !unicode.IsSpace(f.text[i-1]) {
		i--
	}
	return i
}

// wordEnd returns the position at which the word after the cursor ends.
func (f *searchField) wordEnd() int {
	i := f.cursor
	for i < len(f.text) && unicode.IsSpace(f.text[i]) {
		i++
	}
	for i < len(f.text) && !unicode.IsSpace(f.text[i]) {
		i++
	}
	return i
}

// view returns the prompt and the text, with the cursor in reverse video.
func (f *searchField) view() string {
	if len(f.text) == 0 {
		return "/" + topChosen.Render(searchHint[:1]) + topFaint.Render(searchHint[1:])
	}
	before := "/" + string(f.text[:f.cursor])
	if f.cursor == len(f.text) {
		return before + topChosen.Render(" ")
	}
	return before + topChosen.Render(string(f.text[f.cursor])) + string(f.text[f.cursor+1:])
}
