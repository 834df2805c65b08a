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
	// maxCounted is the number of matches in a section beyond which more do not raise its rank.
	maxCounted = 10
	// excerptBefore and excerptLength say which bytes around the first match a result shows.
	excerptBefore, excerptLength = 60, 240
)

// result is a section that matches a search.
type result struct {
	Page    *page
	Section *section
	Excerpt []span
	points  []float64 // for each term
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
	results, complete := s.search(terms)
	v.Results = results[:min(len(results), shownResults)]
	for i := range v.Results {
		v.Results[i].Excerpt = v.Results[i].Section.excerpt(terms)
	}
	switch {
	case len(terms) == 0:
		v.Message = "Enter a word, a command or an error message."
	case len(results) == 0:
		v.Message = "The manual has none of these words."
	case !complete:
		v.Message = "No section has all of these words. The following sections have some of them."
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

// termsOf returns the distinct terms of a query. People type questions, so it omits the words that say nothing about
// the subject, unless there are no others.
func termsOf(query string) []string {
	const common = " a an and are can do does for how i in is it my of on or should the to was what when where why "
	var words []string
	for word := range strings.FieldsSeq(fold(query)) {
		word = strings.TrimRight(strings.Trim(word, "?!,;:()\"'`"), ".")
		if word != "" && !slices.Contains(words, word) {
			words = append(words, word)
		}
	}
	terms := slices.DeleteFunc(slices.Clone(words), func(word string) bool { return strings.Contains(common, " "+word+" ") })
	if len(terms) == 0 {
		terms = words
	}
	for i, term := range terms {
		terms[i] = stem(term)
	}
	return terms
}

// isName reports whether a term is a flag, a key, an error reason or a path instead of a plain word.
func isName(term string) bool { return strings.ContainsAny(term, "_.-/") }

// stem removes the ending of a plain word. A term matches every word that begins with it, so it then finds all forms.
func stem(term string) string {
	const shortest = 4
	if isName(term) {
		return term
	}
	term = strings.Replace(term, "licenc", "licens", 1)
	for _, ending := range []string{"ing", "ed", "s"} {
		if rest, ok := strings.CutSuffix(term, ending); ok && len(rest) >= shortest {
			return rest
		}
	}
	return term
}

// search returns the sections that contain any term, best first. A section may lack some terms, because people use
// words that the manual does not, and a pasted error message also has names and numbers. The second result reports
// whether any section has all terms.
func (s *site) search(terms []string) (results []result, complete bool) {
	if len(terms) == 0 {
		return nil, false
	}
	sections := 0
	containing := make([]int, len(terms))
	for _, p := range s.pages {
		for i := range p.Sections {
			sections++
			r := result{Page: p, Section: &p.Sections[i]}
			for n, term := range terms {
				points := p.rate(r.Section, term)
				r.points = append(r.points, points)
				if points > 0 {
					containing[n]++
				}
			}
			results = append(results, r)
		}
	}
	lacksTerm := func(r result) bool { return slices.Contains(r.points, 0) }
	complete = slices.ContainsFunc(results, func(r result) bool { return !lacksTerm(r) })
	for i := range results {
		r := &results[i]
		found := 0
		for n, points := range r.points {
			rarity := math.Log1p(float64(sections) / float64(max(containing[n], 1)))
			r.score += points * rarity
			if points > 0 {
				found++
			}
		}
		r.score *= math.Pow(float64(found)/float64(len(terms)), 3) // each missing term lowers the rank steeply
		if slices.Equal(termsOf(r.Section.Title), terms) {
			r.score *= 2
		}
	}
	results = slices.DeleteFunc(results, func(r result) bool { return r.score == 0 })
	slices.SortStableFunc(results, func(a, b result) int {
		return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(a.Page.Path, b.Page.Path))
	})
	return results, complete
}

// rate says how well a section matches a term, or returns 0. A match in a heading counts most. A guide explains a plain
// word better than a reference page does.
func (p *page) rate(s *section, term string) float64 {
	matches := 0
	for rest := s.folded; matches < maxCounted; matches++ {
		at := indexWord(rest, term)
		if at < 0 {
			break
		}
		rest = rest[at+len(term):]
	}
	points := math.Log1p(float64(matches))
	if indexWord(fold(s.Title), term) >= 0 {
		points += 4
	}
	if indexWord(fold(p.Title), term) >= 0 {
		points += 1.5
	}
	if pointer := "docs/" + p.Path; term == pointer+"#"+s.Anchor || term == pointer && s.Level == 1 {
		points += 10
	}
	isGuide := !strings.HasPrefix(p.Path, "reference/") && p.Path != indexPage
	if !isGuide && !isName(term) {
		points /= 2
	}
	return points
}

// indexWord returns the position of the first word of a folded text that begins with a term, or -1.
func indexWord(folded, term string) int {
	for from := 0; ; {
		i := strings.Index(folded[from:], term)
		if i < 0 {
			return -1
		}
		at := from + i
		if before, _ := utf8.DecodeLastRuneInString(folded[:at]); !unicode.IsLetter(before) && !unicode.IsDigit(before) {
			return at
		}
		from = at + len(term)
	}
}

// nextMatch returns the position and length of the first term in a folded text. The length is 0 if there is none.
func nextMatch(folded string, terms []string) (at, length int) {
	for _, term := range terms {
		i := indexWord(folded, term)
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
		rest := s.text[at+length : to]
		length += len(rest) - len(strings.TrimLeftFunc(rest, unicode.IsLetter)) // a term can be the stem of the word
		spans = append(spans, span{Text: s.text[from:at]}, span{Text: s.text[at : at+length], Match: true})
		from = at + length
	}
	spans = append(spans, span{Text: s.text[from:to]})
	if strings.TrimSpace(s.text[to:]) != "" {
		spans = append(spans, span{Text: " …"})
	}
	return spans
}
