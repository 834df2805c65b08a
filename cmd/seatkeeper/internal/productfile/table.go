package productfile

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// Column is the meaning of a column.
type Column int

// The columns of a product file.
const (
	Product Column = iota
	Features
	Seats
	Price
	Renewal
	Vendor
	Server
	Tenant
	Currency
	Named
)

// headerWords describes the headers of each column. A header has at least one of the names, and otherwise only
// qualifiers. "Total price" and "Price per month" are therefore not the price of a seat. An earlier name is the better match.
var headerWords = []struct{ names, qualifiers string }{
	Product:  {"product products productname produkt produktname produit producto prodotto software application name item", "nom du"},
	Features: {"features feature featurename fonctionnalités", "name names license licence licensed flexnet flexlm included s list"},
	Seats: {"seats seat quantity qty licenses licences count anzahl menge lizenzen plätze quantité cantidad quantità aantal",
		"number no of license licence licensed purchased total s"},
	Price: {"price unitprice preis einzelpreis stückpreis prix precio prezzo prijs cost kosten",
		"per unit seat license licence year yr yearly annual renewal net in p a pro jahr lizenz unitaire unitario " + currencyNames},
	Renewal: {"renewal renewaldate renews renew verlängerung verlängerungsdatum renouvellement renovación rinnovo expiry expiration expires ablauf ablaufdatum échéance",
		"date next on due de di fecha data datum"},
	Vendor:   {"daemon vendor hersteller publisher éditeur", "name"},
	Server:   {"server serveur servidor lizenzserver", "license licence name"},
	Tenant:   {"tenant", ""},
	Currency: {"currency währung devise moneda valuta", "code"},
	Named:    {"named", ""}, // "Named users" and "Named seats" are usually numbers
}

func wordsOf(header string) []string {
	return strings.FieldsFunc(strings.ToLower(header), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

// affectsPrice reports whether a header is that of a contract's term, a discount or maintenance.
func affectsPrice(header string) bool {
	names := strings.Fields("term duration length period months years discount maintenance maint")
	return slices.ContainsFunc(wordsOf(header), func(word string) bool { return slices.Contains(names, word) })
}

// columnOf returns the meaning of a header. A lower rank is a better match.
func columnOf(header string) (c Column, rank int, ok bool) {
	words := wordsOf(header)
	if slices.Equal(words, []string{"end", "date"}) {
		return Renewal, math.MaxInt, true // a contract can end long after its next renewal
	}
	for c, known := range headerWords {
		names := strings.Fields(known.names)
		rank := slices.IndexFunc(names, func(name string) bool { return slices.Contains(words, name) })
		isOther := func(word string) bool {
			return !slices.Contains(names, word) && !slices.Contains(strings.Fields(known.qualifiers), word)
		}
		if rank >= 0 && !slices.ContainsFunc(words, isOther) {
			return Column(c), rank, true
		}
	}
	return 0, 0, false
}

type record struct {
	line  int
	cells []string
}

// table is a file that has been split into cells.
type table struct {
	delimiter rune
	header    record
	columns   map[Column]int
	ignored   []string // the headers of other columns
	records   []record // the rows below the header that are not blank
	// totalPrices is true if the header says that the column Price has the cost of all seats of a row.
	totalPrices bool
	err         error
}

func (t *table) cell(r record, c Column) string {
	if at, found := t.columns[c]; found && at < len(r.cells) {
		return r.cells[at]
	}
	return ""
}

var placeholder = lazyregexp.New(`(?i)^([-–—?]+|n/?a|tbd|none|unknown)$`)

// value is like cell, but treats a placeholder such as "n/a" as an empty cell.
func (t *table) value(r record, c Column) string {
	if text := t.cell(r, c); !placeholder().MatchString(text) {
		return text
	}
	return ""
}

var separatorLine = lazyregexp.New(`(?i)^"?sep=([,;\t|])"?[,;\t]*\n`)

// readTable splits a file at the delimiter that gives the best header.
func readTable(data []byte, codePage encoding.Encoding) (*table, error) {
	text, err := decode(data, codePage)
	if err != nil {
		return nil, err
	}
	delimiters := ",;\t|"
	if m := separatorLine().FindStringSubmatch(text); m != nil {
		delimiters = m[1]
		text = "\n" + text[len(m[0]):]
	}
	var best *table
	for _, delimiter := range delimiters {
		if t := split(text, delimiter); best == nil || len(t.columns) > len(best.columns) {
			best = t
		}
	}
	if best.columns == nil {
		return nil, errors.New(`the file has no header: add a first line such as "product,features,seats,price,renewal date"`)
	}
	return best, best.err
}

func decode(data []byte, codePage encoding.Encoding) (string, error) {
	text := plaintext.Unicode(data)
	if strings.HasPrefix(text, "PK\x03\x04") || strings.HasPrefix(text, "\xd0\xcf\x11\xe0") {
		return "", errors.New("this is a workbook, not a CSV file: save the sheet as CSV")
	}
	isUnicode := utf8.ValidString(text) && !strings.Contains(text, "\x00") // an export can contain U+FFFD as a character
	if codePage != nil && !isUnicode {
		text, _ = codePage.NewDecoder().String(text) // Check finds what does not decode
	}
	text = plaintext.LineFeeds(text)
	if err := plaintext.Check(text); err != nil && !isUnicode {
		return "", fmt.Errorf(`%w ("CSV UTF-8" in Excel), or give its code page with --encoding, such as cp1252 or cp1250`, err)
	}
	return plaintext.Spaces(text), nil
}

// maxTitleRows is how many rows may precede the header.
const maxTitleRows = 100

func split(text string, delimiter rune) *table {
	t := &table{delimiter: delimiter}
	reader := csv.NewReader(strings.NewReader(text))
	reader.Comma = delimiter
	reader.FieldsPerRecord = -1
	reader.TrimLeadingSpace = delimiter != '\t'
	for n := 0; t.err == nil && (t.columns != nil || n <= maxTitleRows); n++ {
		cells, err := reader.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if syntax, ok := errors.AsType[*csv.ParseError](err); ok {
			if t.columns != nil {
				t.err = fmt.Errorf(`line %d, column %d: a quotation mark is misplaced or not closed: enclose the cell in quotation marks, and double those inside it`,
					syntax.StartLine, len(cells)+1)
			}
			continue
		}
		r := record{cells: cells}
		r.line, _ = reader.FieldPos(0)
		for i, cell := range cells {
			cells[i] = cleanCell(cell)
		}
		t.add(r)
	}
	return t
}

// escapedFormula matches the apostrophe with which CSV output keeps a spreadsheet from running a name as a formula.
var escapedFormula = lazyregexp.New(`(^|;)'([\p{Z}"]*[=+\-@＝＋－＠])`)

func cleanCell(cell string) string {
	if strings.Contains(cell, "'") {
		cell = escapedFormula().ReplaceAllString(cell, "$1$2")
	}
	return strings.TrimSpace(cell)
}

func (t *table) add(r record) {
	width := len(t.header.cells)
	switch {
	case cmp.Or(r.cells...) == "", slices.Equal(r.cells, t.header.cells):
	case t.columns == nil:
		t.tryHeader(r)
	case len(r.cells) > width && cmp.Or(r.cells[width:]...) != "":
		t.err = fmt.Errorf("line %d, column %d: the row has more cells than the header: enclose a cell that contains %q in quotation marks",
			r.line, width+1, t.delimiter)
	default:
		t.records = append(t.records, r)
	}
}

// tryHeader makes a row the header if it names the products or features, and at least one other column.
func (t *table) tryHeader(r record) {
	columns := map[Column]int{}
	ranks := map[Column]int{}
	ties := map[Column]int{}
	for at, cell := range r.cells {
		c, rank, ok := columnOf(cell)
		if !ok {
			continue
		}
		if best, seen := ranks[c]; !seen || rank < best {
			columns[c] = at
			ranks[c] = rank
			delete(ties, c)
		} else if rank == best {
			ties[c] = at
		}
	}
	_, hasProduct := columns[Product]
	_, hasFeatures := columns[Features]
	if len(columns) < 2 || !hasProduct && !hasFeatures {
		return
	}
	t.header = r
	t.columns = columns
	_, hasPrice := columns[Price]
	_, hasSeats := columns[Seats]
	total := slices.IndexFunc(r.cells, isTotalPrice)
	if t.totalPrices = total >= 0 && hasSeats && !hasPrice; t.totalPrices {
		columns[Price] = total
	}
	for at, cell := range r.cells {
		if t.totalPrices && at == total {
			continue
		}
		c, _, ok := columnOf(cell)
		if tie, tied := ties[c]; ok && tied && tie == at {
			t.err = fmt.Errorf("line %d, column %d (%s): column %d (%s) has the same meaning: rename or delete one of them",
				r.line, at+1, cell, columns[c]+1, r.cells[columns[c]])
		}
		if cell != "" && cell != HistoryHeader && (!ok || columns[c] != at) {
			t.ignored = append(t.ignored, fmt.Sprintf("%.40q", cell))
		}
	}
}

// HistoryHeader is the header of a column that the list of products has only for information.
const HistoryHeader = "HISTORY"
