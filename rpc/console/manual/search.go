package manual

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxQuery limits the length of a search, in characters.
const MaxQuery = 200

const (
	shownResults = 30
	// excerptBefore and excerptLength say which bytes around the first match a result shows.
	excerptBefore, excerptLength = 60, 240
)

// result is a section that matches a search.
type result struct {
	Page    *page
	Section *section
	Excerpt []span
	score   float64
}

// span is a piece of an excerpt.
type span struct {
	Text  string
	Match bool
}

// answer fills in the view for a search, and returns the HTTP status.
func (s *site) answer(v *view, query string) int {
	v.Title = "Search"
	if utf8.RuneCountInString(query) > MaxQuery {
		v.Message = fmt.Sprintf("A search may have at most %d characters.", MaxQuery)
		return http.StatusBadRequest
	}
	v.Query = strings.ToValidUTF8(query, "")
	terms := termsOf(v.Query)
	results := s.search(terms)
	v.Results = results[:min(len(results), shownResults)]
	for i := range v.Results {
		v.Results[i].Excerpt = v.Results[i].Section.excerpt(terms)
	}
	switch {
	case len(terms) == 0:
		v.Message = "Enter a word, a command or an error message."
	case len(results) == 0:
		v.Message = "No section contains all of these words. Try fewer words."
	case len(results) > shownResults:
		v.Message = fmt.Sprintf("These are the best %d of %d sections.", shownResults, len(results))
	}
	return http.StatusOK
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

// termsOf returns the distinct words of a query. People type questions, so it omits the words that say nothing about
// the subject, unless there are no others.
func termsOf(query string) []string {
	const common = " a an and are can do does for how i in is it my of on or should the to was what when where why "
	var words []string
	for word := range strings.FieldsSeq(fold(query)) {
		word = strings.TrimFunc(word, unicode.IsPunct)
		if word != "" && !slices.Contains(words, word) {
			words = append(words, word)
		}
	}
	terms := slices.DeleteFunc(slices.Clone(words), func(word string) bool { return strings.Contains(common, " "+word+" ") })
	if len(terms) == 0 {
		return words
	}
	return terms
}

// search returns the sections that contain all terms, best first.
func (s *site) search(terms []string) (results []result) {
	for _, p := range s.pages {
		for i := range p.Sections {
			if score := p.score(&p.Sections[i], terms); score > 0 {
				results = append(results, result{Page: p, Section: &p.Sections[i], score: score})
			}
		}
	}
	slices.SortStableFunc(results, func(a, b result) int {
		return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(a.Page.Path, b.Page.Path))
	})
	return results
}

// score rates a section, or returns 0 if it lacks a term. A match in a heading counts most. A guide explains more than
// a reference page, so it comes first.
func (p *page) score(s *section, terms []string) (score float64) {
	heading, title := fold(s.Title), fold(p.Title)
	for _, term := range terms {
		points := math.Log1p(float64(strings.Count(s.folded, term)))
		if strings.Contains(heading, term) {
			points += 4
		}
		if strings.Contains(title, term) {
			points += 1.5
		}
		if points == 0 {
			return 0
		}
		score += points
	}
	if strings.HasPrefix(p.Path, "reference/") || p.Path == indexPage {
		score /= 2
	}
	return score
}

// nextMatch returns the position and length of the first term in a folded text. The length is 0 if there is none.
func nextMatch(folded string, terms []string) (at, length int) {
	for _, term := range terms {
		i := strings.Index(folded, term)
		if i >= 0 && (length == 0 || i < at) {
			at, length = i, len(term)
		}
	}
	return at, length
}

// excerpt returns the whole words around the first match, with the matches marked.
func (s *section) excerpt(terms []string) (spans []span) {
	first, _ := nextMatch(s.folded, terms)
	from := strings.LastIndexByte(s.text[:max(first-excerptBefore, 0)], ' ') + 1
	to := min(from+excerptLength, len(s.text))
	to += max(strings.IndexByte(s.text[to:], ' '), 0)
	if from > 0 {
		spans = append(spans, span{Text: "… "})
	}
	for {
		at, length := nextMatch(s.folded[from:to], terms)
		if length == 0 {
			break
		}
		at += from
		spans = append(spans, span{Text: s.text[from:at]}, span{Text: s.text[at : at+length], Match: true})
		from = at + length
	}
	spans = append(spans, span{Text: s.text[from:to]})
	if strings.TrimSpace(s.text[to:]) != "" {
		spans = append(spans, span{Text: " …"})
	}
	return spans
}
