package admin

import "testing"

func TestNamesAreNoFormulasInASpreadsheet(t *testing.T) {
	for cell, want := range map[any]string{
		"=1+1": "'=1+1", `=HYPERLINK("http://x","ann")`: `'=HYPERLINK("http://x","ann")`, "+49": "'+49", "-ann": "'-ann", "@SUM(A1)": "'@SUM(A1)",
		"ann": "ann", "a=b": "a=b", "-": "-", "": "", -5: "-5", 1.5: "1.5",
	} {
		if got := csvCell(cell); got != want {
			t.Errorf("%v became %s, want %s", cell, got, want)
		}
	}
}
