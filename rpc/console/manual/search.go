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
	// changelogWeight lowers the rank of a release's notes. They touch every subject, but a guide explains it better.
	changelogWeight = 0.1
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
	terms := s.words.termsOf(v.Query)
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

// search returns the sections that contain any term, best first. A section may lack some terms, because people use
// words that the manual does not, and a pasted error message also has names and numbers. The second result reports
// whether any section has all terms.
func (s *site) search(terms []term) (results []result, complete bool) {
	if len(terms) == 0 {
		return nil, false
	}
	sections := 0
	containing := make([]int, len(terms))
	current := make([]bool, len(terms)) // whether a page other than the changelog has the term
	for _, p := range s.pages {
		for i := range p.Sections {
			sections++
			r := result{Page: p, Section: &p.Sections[i]}
			for n, t := range terms {
				points := p.rate(r.Section, t)
				r.points = append(r.points, points)
				if points > 0 {
					containing[n]++
					current[n] = current[n] || p.Path != changelogPage
				}
			}
			results = append(results, r)
		}
	}
	lacksTerm := func(r result) bool { return slices.Contains(r.points, 0) }
	complete = slices.ContainsFunc(results, func(r result) bool { return !lacksTerm(r) })
	for i := range results {
		r := &results[i]
		found, hasRemovedName := 0, false
		for n, points := range r.points {
			rarity := math.Log1p(float64(sections) / float64(max(containing[n], 1)))
			r.score += points * rarity
			if points > 0 {
				found++
				hasRemovedName = hasRemovedName || !current[n]
			}
		}
		r.score *= math.Pow(float64(found)/float64(len(terms)), 3) // each missing term lowers the rank steeply
		switch {
		case r.Page.Path == changelogPage && r.Section.Level > 1 && !hasRemovedName:
			r.score *= changelogWeight
		case slices.EqualFunc(r.Section.titleTerms, terms, term.equal):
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
func (p *page) rate(s *section, t term) float64 {
	matches := 0
	for rest := s.folded; matches < maxCounted; matches++ {
		at, length := t.find(rest)
		if length == 0 {
			break
		}
		rest = rest[at+length:]
	}
	points := math.Log1p(float64(matches))
	if t.isIn(s.Title) {
		points += 4
		if !t.isTypedAsIn(s.Title) {
			points-- // "check out" is a task, and "checkout" is a thing
		}
	}
	if t.isIn(p.Title) {
		points += 1.5
	}
	if pointer := "docs/" + p.Path; t.stem == pointer+"#"+s.Anchor || t.stem == pointer && s.Level == 1 {
		points += 10
	}
	isGuide := !strings.HasPrefix(p.Path, "reference/") && p.Path != indexPage
	if !isGuide && !isName(t.stem) {
		points /= 2
	}
	return points
}

// nextMatch returns the position and length of the first term in a folded text. The length is 0 if there is none.
func nextMatch(folded string, terms []term) (at, length int) {
	for _, t := range terms {
		i, n := t.find(folded)
		if n > 0 && (length == 0 || i < at) {
			at, length = i, n
		}
	}
	return at, length
}

// excerpt returns the whole words around the first match, with the matches marked.
func (s *section) excerpt(terms []term) (spans []span) {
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
