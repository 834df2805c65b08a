package manual

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// term is a word or a name that a search looks for.
type term struct {
	// stem matches every word that begins with it, unless the term has spellings.
	stem string
	// spellings are the ways in which the manual writes a compound, such as "backups" and "back up". Each matches only
	// whole words, so that "sign in" does not find "sign invoices".
	spellings []string
	// typed is the query's own spelling of a compound.
	typed string
}

// vocabulary has the manual's words.
type vocabulary struct {
	// spellings has the forms of each plain word, by the word's key.
	spellings map[string][]string
	// names is a text with all other words, such as flags and paths.
	names string
}

// plainWord matches a word with at most one hyphen. Flags, keys and paths have only one spelling.
var plainWord = lazyregexp.New(`^[a-z]+(-[a-z]+)?$`)

// newVocabulary collects the words of the pages. Two words in a row count as a compound if the manual also writes them as one.
func newVocabulary(pages map[string]*page) vocabulary {
	v := vocabulary{spellings: map[string][]string{}}
	add := func(key, spelling string) {
		if !slices.Contains(v.spellings[key], spelling) {
			v.spellings[key] = append(v.spellings[key], spelling)
		}
	}

	var words, names []string
	for _, p := range pages {
		for _, s := range p.Sections {
			words = append(words, wordsOf(s.Title+" "+s.text)...)
		}
	}
	for _, word := range words {
		if plainWord().MatchString(word) {
			add(keyOf(word), word)
		} else {
			names = append(names, word)
		}
	}
	v.names = strings.Join(names, " ")

	for i := 1; i < len(words); i++ {
		if key, ok := v.joins(words[i-1], words[i]); ok {
			add(key, words[i-1]+" "+words[i])
		}
	}
	return v
}

// keyOf returns what all forms of a word have in common: "backups", "back-up" and "backed-up" have the key "backup".
func keyOf(word string) string {
	if first, second, ok := strings.Cut(word, "-"); ok {
		return stem(stem(first) + second)
	}
	return stem(word)
}

// joins reports whether two words are the parts of a compound, and returns its key.
func (v vocabulary) joins(first, second string) (key string, ok bool) {
	word := first + "-" + second
	key = keyOf(word)
	return key, v.spellings[key] != nil && plainWord().MatchString(word) && first != "a" // "a way" is not "away"
}

// termsOf returns the distinct terms of a query. People type questions, so it omits the words that say nothing about
// the subject, unless there are no others.
func (v vocabulary) termsOf(query string) []term {
	const common = " a an and are can do does for how i in is it my of on or should the to was what when where why "
	var all []term
	for words := wordsOf(query); len(words) > 0; {
		next, length := v.firstTerms(words)
		for _, t := range next {
			if !slices.ContainsFunc(all, t.equal) {
				all = append(all, t)
			}
		}
		words = words[length:]
	}

	terms := slices.DeleteFunc(slices.Clone(all), func(t term) bool { return strings.Contains(common, " "+t.stem+" ") })
	if len(terms) == 0 {
		return all
	}
	return terms
}

// firstTerms returns the terms with which the words begin, and how many of the words they stand for.
func (v vocabulary) firstTerms(words []string) (terms []term, length int) {
	if len(words) > 1 {
		if key, ok := v.joins(words[0], words[1]); ok {
			return []term{{stem: key, spellings: v.spellings[key], typed: words[0] + " " + words[1]}}, 2
		}
	}

	word := words[0]
	if !plainWord().MatchString(word) {
		return []term{{stem: stem(word)}}, 1
	}

	key := keyOf(word)
	first, second, hyphenated := strings.Cut(word, "-")
	spellings := v.spellings[key]
	hasParts := slices.ContainsFunc(spellings, func(spelling string) bool { return strings.ContainsAny(spelling, " -") })
	if hyphenated && indexWord(v.names, word, true) >= 0 {
		terms = []term{{stem: word}}
	}

	switch {
	case hyphenated && (slices.Equal(spellings, []string{word}) || spellings == nil && strings.Contains(v.names, "--"+word)):
		return []term{{stem: word}}, 1 // a name, such as a field of a license or a flag without its dashes
	case hyphenated && spellings == nil:
		return append(terms, term{stem: stem(first)}, term{stem: stem(second)}), 1
	case hyphenated || hasParts:
		return append(terms, term{stem: key, spellings: spellings, typed: word}), 1
	}
	return []term{{stem: key}}, 1
}

// wordsOf returns the words of a text in lower case, without the punctuation around them.
func wordsOf(text string) (words []string) {
	for word := range strings.FieldsSeq(fold(text)) {
		if word = strings.TrimRight(strings.Trim(word, "?!,;:()\"'`"), "."); word != "" {
			words = append(words, word)
		}
	}
	return words
}

// fold converts ASCII letters to lower case. It keeps the length, so a position is valid in both texts.
func fold(text string) string {
	folded := []byte(text)
	for i, c := range folded {
		if 'A' <= c && c <= 'Z' {
			folded[i] = c + 'a' - 'A'
		}
	}
	return string(folded)
}

// isName reports whether a word is a flag, a key, an error reason or a path instead of a plain word.
func isName(word string) bool { return strings.ContainsAny(word, "_.-/") }

// stem removes the ending of a plain word. A term matches every word that begins with it, so it then finds all forms.
func stem(word string) string {
	const shortest = 4
	if isName(word) {
		return word
	}
	word = strings.Replace(word, "licenc", "licens", 1)
	for _, ending := range []string{"ing", "ed", "s"} {
		if rest, ok := strings.CutSuffix(word, ending); ok && len(rest) >= shortest {
			return rest
		}
	}
	return word
}

func (t term) equal(other term) bool { return t.stem == other.stem }

// find returns the position and length of the term's first match in a folded text. The length is 0 if there is none.
func (t term) find(folded string) (at, length int) {
	if t.spellings == nil {
		if at = indexWord(folded, t.stem, false); at < 0 {
			return 0, 0
		}
		return at, len(t.stem)
	}

	for _, spelling := range t.spellings {
		if i := indexWord(folded, spelling, true); i >= 0 && (length == 0 || i < at) {
			at, length = i, len(spelling)
		}
	}
	return at, length
}

// isIn reports whether a text has the term.
func (t term) isIn(text string) bool {
	_, length := t.find(fold(text))
	return length > 0
}

// isTypedAsIn reports whether a text that has the term divides it as the query does, with a space or a hyphen.
func (t term) isTypedAsIn(text string) bool {
	return strings.Contains(strings.ReplaceAll(fold(text), "-", " "), strings.ReplaceAll(t.typed, "-", " "))
}

// indexWord returns the position of the first word of a folded text that begins with a prefix, or -1. If whole is set,
// the word must also end with it.
func indexWord(folded, prefix string, whole bool) int {
	inWord := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	for from := 0; ; {
		i := strings.Index(folded[from:], prefix)
		if i < 0 {
			return -1
		}
		at := from + i
		from = at + len(prefix)

		before, _ := utf8.DecodeLastRuneInString(folded[:at])
		after, _ := utf8.DecodeRuneInString(folded[from:])
		if !inWord(before) && !(whole && inWord(after)) {
			return at
		}
	}
}
