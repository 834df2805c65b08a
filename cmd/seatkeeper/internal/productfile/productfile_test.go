package productfile

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/seatkeeper/seatkeeper/lease"
)

const header = "product,features,seats,price,renewal date\n"

// describe parses the CSV text of a product list, and returns a short form of its rows, or the parse error.
func describe(text string) string {
	f, err := Parse([]byte(text), nil)
	if err != nil {
		return err.Error()
	}
	var rows []string
	for _, r := range f.Rows {
		row := fmt.Sprint(r.Name, r.Features)
		if r.Seats != nil {
			row += fmt.Sprint(" ", *r.Seats, "x")
		}
		if r.Cents != nil {
			row += fmt.Sprint(" ", *r.Cents)
		}
		if r.Renewal != 0 {
			row += " " + r.Renewal.Time().Format(time.DateOnly)
		}
		if r.Named != nil {
			row += fmt.Sprint(" named=", *r.Named)
		}
		rows = append(rows, row)
	}
	return strings.Join(rows, "; ")
}

func inUTF16(text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		data = append(data, byte(unit), byte(unit>>8))
	}
	return string(data)
}

func TestCSVExportsOfDifferentSpreadsheetProgramsParseToTheSameProductList(t *testing.T) {
	const want = "Café Suite[cad sim] 1200x 129950 2027-03-31; view[view] 5x 400000 2027-02-01"
	for name, text := range map[string]string{
		"plain": header + "Café Suite,cad sim,1200,1299.5,2027-03-31\nview,,5,4000,2027-02-01",
		"Excel in the US": "\ufeffLicenses 2027,,,,,\r\n,,,,,\r\nProduct Name,Feature(s),Qty,Unit Price (USD),Total Price,Renewal\r\n" +
			"Café Suite,\"cad, sim\",\"1,200\",\"$1,299.50 \",x,3/31/2027\r\n,,,,,\r\nview,,5,\"$4,000 \",x,2/1/27\r\nTotal,,\"1,205\",,x,\r\n",
		"Excel in Germany": "sep=;\r\nPreis;Produkt;Features;Anzahl;Verlängerung\r\n1.299,50 €;Café Suite;\"cad\nsim\";1.200;31.03.2027\r\n" +
			"4.000;view;;5;01.02.27\r\n5.299,50 €;;;;\r\n",
		"LibreOffice in France": "Produit;Features;Quantité;Prix;Date de renouvellement\nCafé Suite;cad + sim;1\u202f200;1\u202f299,50\u00a0€;31 mars 2027\n" +
			"view;;5;4\u202f000,00\u00a0€;01/02/2027\n",
		"Unicode text": inUTF16("PRODUCT\tFEATURES\tSEATS\tPRICE\tRENEWAL_DATE\r\nCafé Suite\tcad;sim\t1'200\tCHF 1’299.50\t46477\r\nview\t\t5\t4'000.–\t1-Feb-27\r\n"),
		"old Mac":      strings.ReplaceAll(header+"Café  Suite, \"cad|sim\", 1200.0, 1299.499, \"March 31st, 2027\"\nview,,5,4000,2027/2/1 0:00\n", "\n", "\r"),
	} {
		if got := describe(text); got != want {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestNumberAndDateFormatsAreInferredFromAllRowsOfACSVFile(t *testing.T) {
	for text, want := range map[string]string{
		"product\tprice\na\t1,200\nb\t2.50":                     "a[a] 120000; b[b] 250",
		"product\tprice\na\t1,200\nb\t2,50":                     "a[a] 120; b[b] 250",
		"product\tprice\na\t1.200 €":                            "a[a] 120000",
		"product;price\na;1.200":                                "a[a] 120000",
		"product,price\na,\"1,200\"":                            "a[a] 120000",
		"product,price\na,\"₹1,20,000\"\nb,n/a\nc, ₹ -  ":       "a[a] 12000000; b[b]; c[c] 0",
		"product,price\na,Fr. 12.50\nb,.5\nc,010":               "a[a] 1250; b[b] 50; c[c] 1000",
		"product,renewal\na,01/02/2027\nb,13/02/2027":           "a[a] 2027-02-01; b[b] 2027-02-13",
		"product,renewal\na,02/02/2027\nb,never\nc,2027年3月1日":   "a[a] 2027-02-02; b[b]; c[c] 2027-03-01",
		"product,renewal\na,\"Monday, March 1, 2027\"":          "a[a] 2027-03-01",
		"product,renewal\na,2027-03-01T23:00:00-08:00":          "a[a] 2027-03-01",
		"product,Named\na,Y\nb,N\nc,":                           "a[a] named=true; b[b] named=false; c[c]",
		"feature,seats\ncad,0":                                  "cad[cad] 0x",
		"name,product,features\nann,Total,sum\nx,'=1+1,'-f":     "Total[sum]; =1+1[-f]",
		"vendor,product,seats\nx,a,1\nx Total,,1\ny,b,2\n,,3\n": "a[a] 1x; b[b] 2x",
	} {
		if got := describe(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestCSVParseErrorsNameTheInvalidCellAndSayHowToFixIt(t *testing.T) {
	for text, want := range map[string]string{
		"product\tprice\na\t1,200":                          `line 2, column 2 (price): "1,200" means different numbers in different countries: write 1200 or 1.20`,
		"product;price\na;1.200\nb;1.5\nc;1,5":              "line 2, column 2 (price): \"1.200\" means different numbers",
		"sep=,\n" + header + "a,,1,1,01/02/2027":            `line 3, column 5 (renewal date): "01/02/2027" means different dates in different countries: write 2027-02-01 or 2027-01-02`,
		header + "a,,1,1,2027-02-30":                        "is not a valid date",
		header + "a,,1,1,Mar-27":                            "is not a valid date",
		header + "a,,1,1,2027":                              "is not a valid date",
		header + "a,,1.5,1,":                                "line 2, column 3 (seats)",
		header + "a,,10000001,1,":                           "line 2, column 3 (seats)",
		header + "a,,1,-5,":                                 "is not a valid price",
		header + "a,,1,($5),":                               "is not a valid price",
		header + "a,,1,5k,":                                 "is not a valid price",
		header + "a,,1,5/month,":                            "is not a valid price",
		header + "a,,1,99999999999999999999,":               "is not a valid price",
		header + "a,,1,$5,\nb,,1,5 USD,\nc,,1,5 €,":         "line 4, column 4 (price): \"5 €\" differs from the currency",
		"product,price,currency\na,$5,USD\nb,5,\nc,5,EUR":   `line 4, column 3 (currency): "EUR" differs from the currency`,
		"product;Preis;Währung\na;5;BRL\nb;5;ARS":           `line 3, column 3 (Währung): "ARS" differs from the currency`,
		header + "a,,1,1,200,2027-01-01":                    "line 2, column 6: the row has more cells",
		header + "a,\"cad,1,1,\nb,,1,1,":                    "line 2, column 2: a quotation mark",
		header + "Design Suite,,1,1,":                       "line 2, column 2 (features)",
		header + ",,1,1,\nb,,1,1,":                          "line 2, column 1 (product)",
		header + "a\x01,,1,1,":                              "control characters",
		header + "\xc8\xe2\xe0\xed,a,1,1,":                  "line 2: the file contains a character that is not UTF-8",
		header + strings.Repeat("a\n", lease.MaxProducts+1): "exceeds the limit",
		header:                             "no products",
		"product,price,Price (EUR)\na,1,2": "line 1, column 3 (Price (EUR)): column 2 (price) has the same meaning",
		"a,cad,1,1":                        "no header",
		"":                                 "no header",
		"PK\x03\x04":                       "save the sheet as CSV",
	} {
		if got := describe(text); !strings.Contains(got, want) {
			t.Errorf("%.80q: got %.200s, want %s", text, got, want)
		}
	}
}

func TestCurrencyColumnMustAgreeWithThePrices(t *testing.T) {
	for rows, agrees := range map[string]bool{
		"a,$5,EUR\nb,5,EUR":     false,
		"a,5,EUR\nb,USD 5,":     false,
		"a,5 €,\nb,5,GBP":       false,
		"a,5,CAD\nb,USD 5,":     false,
		"a,5,EUR/USD":           false,
		"a,$5,CAD\nb,5,CAD":     true,
		"a,5 kr,SEK":            true,
		"a,¥5,CNY":              true,
		"a,5 RMB,CNY":           true,
		"a,5 €,EUR (€)":         true,
		"a,$5,US Dollar":        true,
		"a,5 €,Euros\nb,EUR 5,": true,
	} {
		got := describe("product,price,currency\n" + rows)
		if refused := strings.Contains(got, "convert all prices"); refused == agrees {
			t.Errorf("%q: got %s", rows, got)
		}
	}
}

func TestCSVParserReportsTheColumnsAndRowsThatItIgnores(t *testing.T) {
	f, err := Parse([]byte("product,seats,price per month\na,1,5\nTotal:,1,5\n"), nil)
	if err != nil {
		t.Fatal(err)
	}
	want := `ignored columns: "price per month"; line 3 is a total, and was ignored`
	if got := strings.Join(f.Notes, "; "); got != want || f.Rows[0].Cents != nil {
		t.Errorf("notes %q, rows %v", got, f.Rows)
	}
}

func TestCostIsThatOfOneSeatOrOfTheRowAsTheDataShows(t *testing.T) {
	const perSeat, perRow = "a[a] 20x 2600000; b[b] 2x 600000", "a[a] 20x 130000; b[b] 2x 300000"
	const rows = "\na,20,26000\nb,2,6000"
	for text, want := range map[string][2]string{
		"product,qty,Annual cost" + rows + "\nTotal,22,32000":                         {perRow},
		"product,qty,Annual cost" + rows + "\nTotal,22,532000":                        {perSeat},
		"product,qty,Annual cost" + rows:                                              {perSeat, `total 532000.00. If it is the cost of all seats of a row, name it "Total cost"`},
		"product,qty,Total cost" + rows:                                               {perRow},
		"product,qty,Unit cost" + rows + "\nTotal,22,32000":                           {perSeat},
		"product,qty,Price" + rows + "\nTotal,22,32000":                               {perSeat, "total 532000.00. If"},
		"product,qty,Price" + rows:                                                    {perSeat},
		"product,qty,Cost,Amount\na,20,26000,520000\nb,2,6000,12000\nTotal,22,32000,": {perSeat},
		"product,qty,Cost,Each\na,20,26000,1300\nb,2,6000,3000":                       {perRow},
		"product,qty,Cost\na,1,5":                                                     {"a[a] 1x 500"},
		"product,Cost\na,5":                                                           {"a[a] 500", "price of one seat. If"},
		"product,qty,Total cost\na,2,included":                                        {"a[a] 2x", "line 2, column 3"},
		"product,qty,Total cost\na,0,5":                                               {"a[a] 0x", "no seats"},
	} {
		f, err := Parse([]byte(text), nil)
		if err != nil {
			t.Fatal(text, err)
		}
		warnings := strings.Join(f.Warnings, " ")
		if got := describe(text); got != want[0] || !strings.Contains(warnings, want[1]) || want[1] == "" && warnings != "" {
			t.Errorf("%q: got %s with the warnings %q, want %q", text, got, warnings, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(header + "Design Suite,\"cad, sim\",\"1,200\",$1299.50,31 March 2027\nTotal,,1,2,\n")
	f.Fuzz(func(t *testing.T, text string) {
		file, err := Parse([]byte(text), nil)
		if err != nil {
			return
		}
		for _, row := range file.Rows {
			row.Vendor = "acme"
			if refusal := row.Check(); refusal != nil {
				t.Errorf("the ledger refuses line %d: %v", row.Line, refusal)
			}
		}
	})
}

func TestEndDateIsTheRenewalDateUnlessAnotherColumnIs(t *testing.T) {
	for text, want := range map[string]string{
		"product,seats,End date\na,1,2027-03-31":                        "a[a] 1x 2027-03-31",
		"product,END_DATE,Expiry\na,2029-12-31,2027-03-31":              "a[a] 2027-03-31",
		"product,Renewal end date,Renewal\na,2029-12-31,2027-03-31":     "a[a] 2027-03-31",
		"product,seats,Start date,End user,End\na,1,2026-04-01,ann,top": "a[a] 1x",
	} {
		if got := describe(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestColumnForATermDiscountOrMaintenanceWarnsThatTheYearlyPriceMayBeWrong(t *testing.T) {
	for headers, warns := range map[string]bool{
		"Unit price,Term (months)":   true,
		"Unit price,CONTRACT_YEARS":  true,
		"Unit price,Discount %":      true,
		"Total cost,Maintenance fee": true,
		"Unit price,Terminal":        false,
		"Order,Discount":             false, // the file has no price
	} {
		f, err := Parse([]byte("product,seats,"+headers+"\na,1,900,36"), nil)
		if err != nil {
			t.Fatal(err)
		}
		_, last, _ := strings.Cut(headers, ",")
		got := strings.Join(f.Warnings, "; ")
		if warns != (got != "") || warns && !(strings.Contains(got, "yearly price may be wrong") && strings.Contains(got, last)) {
			t.Errorf("%s: warnings %q", headers, got)
		}
	}
}
