package root

import "testing"

func TestHelpTextIsEscapedInManPagesSoThatRoffDoesNotInterpretIt(t *testing.T) {
	got := roffParagraphs(".key files are in\n'C:\\fonts'.\n\n    ./solve \\\n      input.dat")
	want := `\&.key files are in
\&'C:\efonts'.
.PP
.EX
\&./solve \e
  input.dat
.EE`
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
