//go:build linux

package e2e

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

var unmarkedUTF16 = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)

func savedIn(t *testing.T, e encoding.Encoding, text string) string {
	t.Helper()
	saved, err := e.NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return saved
}

// textFile is a kind of file that a person saves, with a command that reads it.
type textFile struct {
	name, text string
	// command contains FILE in place of the file's path.
	command string
	// env changes the administrator's environment. An empty value removes a variable.
	env map[string]string
	// shows is a part of the command's output that comes from the file.
	shows string
	// line is the first line with an accent outside a comment, if the file must be refused in a code page.
	line string
}

// textFiles returns a sample of each kind, and a function that runs its command on other contents.
func textFiles(t *testing.T) ([]textFile, func(f textFile, contents string) (code int, output string)) {
	s := startCluster(t, withNodes(1))
	admin := s.adminEnv(s.Nodes[0])
	dir := t.TempDir()
	path := connection.UserFile(func(string) (string, bool) { return dir, true }) // only a saved connection needs this path
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	other := func(name, text string) string { return writeTempFile(t, name, text) }
	read := func(name string) string {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}

	const document = "seatkeeper-license/1\n# Büro\nlicense: L\nvendor: acme\ncustomer: Müller\ntenant: default\ncluster: any\nissued: 2026-01-01\n" +
		"feature: cad\nversion: 1\ncount: 1\nexpiry: never\nserial: s\n"
	signer, verifier, _ := license.GenerateKey("acme")
	signed, err := license.Sign([]byte(document), signer)
	if err != nil {
		t.Fatal(err)
	}
	sign, signerFile := "license sign "+other("doc.txt", document), other("signer.key", signer)
	clusterKey := license.KeyName(make([]byte, 32))
	runExpecting(t, 0, nil, "tls", "ca", "create", "--dir", dir)
	runExpecting(t, 0, nil, "tls", "cert", "create", "n1", "--dir", dir)
	validateTLS := func(cert, key, ca string) string {
		return "config validate " + other("c.yaml", "data_dir: "+dir+"\ntls: {cert: "+cert+", key: "+key+", ca: "+ca+"}\n")
	}
	cert, key, ca := filepath.Join(dir, "n1.pem"), filepath.Join(dir, "n1-key.pem"), filepath.Join(dir, "ca.pem")
	saved := connection.String{Addresses: []string{admin["SEATKEEPER_ADDR"]}, Token: admin["SEATKEEPER_TOKEN"]}
	yesterday := time.Now().UTC().AddDate(0, 0, -1).Format("1/2/2006")

	files := []textFile{
		{name: "configuration", text: "# Büro\naudit:\n  file: /jörg/audit.log\n", command: "config show --config FILE", shows: "jörg", line: ":3:"},
		{name: "policy", text: "# Büro\nexclude:\n  - {feature: cad, user: jörg}\n", command: "policy check FILE --offline", shows: "jörg", line: ":3:"},
		{name: "policy as JSON", text: `{"policy": {"rules": [` + "\n" + `{"kind": "exclude", "feature": "cad", "who_type": "user", "who": "jörg"}]}}` + "\n",
			command: "policy check FILE --offline", shows: "jörg", line: ":2:"},
		{name: "options file", text: "# Büro\nTIMEOUTALL 900 # Büro\nEXCLUDE cad USER jörg\n", command: "policy check FILE --from-options --offline", shows: "jörg", line: ":3:"},
		{name: "product file", text: "product,features,seats,price,vendor\nStrömung,cad,5,1299,acme\n", command: "price import FILE --dry-run", shows: "Strömung", line: "line 2"},
		{name: "license document", text: document, command: "license sign FILE --key " + signerFile, shows: "Müller", line: "line 5"},
		{name: "signed license", text: string(signed), command: "license verify FILE -o json --key " + verifier, shows: "Müller"},
		{name: "license request", text: string(license.Request(clusterKey, "c1")), command: sign + " --for FILE --key " + signerFile, shows: clusterKey},
		{name: "private signing key", text: signer + "\u00a0\n", command: sign + " --key FILE", shows: "— acme", line: "line 1"},
		{name: "public key", text: verifier + "\u00a0\n", command: "license verify " + other("doc.lic", string(signed)) + " --key FILE", shows: "acme", line: "line 1"},
		{name: "FlexNet license", text: "# Büro\nINCREMENT cad acme 1.0 permanent 5 \\\n\tNOTICE=\"Müller\" SIGN=1\n", command: "license import FILE --id L", shows: "serial: flex-"},
		{name: "debug log", text: " 8:00:00 (lmgrd) TIMESTAMP " + yesterday + "\n 9:00:00 (acme) OUT: \"cad\" jörg@ws1\n10:00:00 (acme) IN: \"cad\" jörg@ws1\n",
			command: "usage import FILE --zone UTC --dry-run", shows: "Read 3 lines"},
		{name: "status report", text: "total cad 5\njörg ws1 cad 1\n", command: "mirror check FILE", shows: "jörg"},
		{name: "notification template", text: "{\"text\":\n\"Büro: {{.Text}}\"}\n", line: "line 2",
			command: "config validate " + other("c.yaml", "insecure: true\ndata_dir: "+dir+"\nnotify: {url: \"http://127.0.0.1:1\", template: "+path+"}\n")},
		{name: "certificate", text: strings.ReplaceAll(read("n1.pem"), "\n", "\u00a0\n"), command: validateTLS(path, key, ca), line: "line 1"},
		{name: "certificate's key", text: read("n1-key.pem"), command: validateTLS(cert, path, ca)},
		{name: "CA certificate", text: "# Büro\n" + read("ca.pem"), command: validateTLS(cert, key, path)},
		{name: "access token", text: admin["SEATKEEPER_TOKEN"] + "\n", command: "policy show", shows: "no policy",
			env: map[string]string{"SEATKEEPER_TOKEN": "", "SEATKEEPER_TOKEN_FILE": path}},
		{name: "saved connection", text: "# Büro\n" + saved.Encode() + "\n", command: "policy show", shows: "no policy",
			env: map[string]string{"SEATKEEPER_TOKEN": "", "SEATKEEPER_ADDR": "", "HOME": dir}},
	}
	return files, func(f textFile, contents string) (int, string) {
		if err := os.WriteFile(path, []byte(contents), 0o600); err != nil {
			t.Fatal(err)
		}
		env := maps.Clone(admin)
		maps.Copy(env, f.env)
		maps.DeleteFunc(env, func(_, value string) bool { return value == "" })
		code, stdout, stderr := run(t, env, strings.Fields(strings.ReplaceAll(f.command, "FILE", path))...)
		return code, stdout + stderr
	}
}

func TestEveryTextFileGivesTheSameResultInEachUnicodeEncodingAndWithCRLF(t *testing.T) {
	t.Parallel()
	files, read := textFiles(t)
	for _, f := range files {
		code, want := read(f, f.text)
		if code != 0 || !strings.Contains(want, f.shows) {
			t.Errorf("%s in UTF-8: exit code %d, want 0 and %q:\n%s", f.name, code, f.shows, want)
			continue
		}
		for how, e := range map[string]encoding.Encoding{
			"UTF-8":                unicode.UTF8,
			"UTF-8 with the mark":  unicode.UTF8BOM,
			"UTF-16 little-endian": unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
			"UTF-16 big-endian":    unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
		} {
			for _, end := range []string{"\n", "\r\n"} {
				if code, got := read(f, savedIn(t, e, strings.ReplaceAll(f.text, "\n", end))); code != 0 || got != want {
					t.Errorf("%s in %s with %q: exit code %d:\n%s\nwant:\n%s", f.name, how, end, code, got, want)
				}
			}
		}
	}
}

func TestTextFileInACodePageIsRefusedUnlessOnlyItsCommentsHaveAccents(t *testing.T) {
	t.Parallel()
	files, read := textFiles(t)
	for _, f := range files {
		code, got := read(f, savedIn(t, charmap.Windows1250, f.text))
		if f.line == "" {
			if code != 0 {
				t.Errorf("%s: exit code %d:\n%s", f.name, code, got)
			}
			continue
		}
		if code == 0 || !strings.Contains(got, f.line) || !strings.Contains(got, "not UTF-8: save it as UTF-8") {
			t.Errorf("%s: exit code %d, want a refusal of %q:\n%s", f.name, code, f.line, got)
		}
		if code, got := read(f, savedIn(t, unmarkedUTF16, f.text)); code == 0 || !strings.Contains(got, "UTF-8") && !strings.Contains(got, "PEM") {
			t.Errorf("%s in UTF-16 without the mark: exit code %d:\n%s", f.name, code, got)
		}
		if strings.Contains(f.text, "# Büro") {
			plainValues := strings.NewReplacer("jörg", "joerg", "Müller", "Mueller").Replace(f.text)
			if code, got := read(f, savedIn(t, charmap.Windows1250, plainValues)); code != 0 {
				t.Errorf("%s with an accent only in comments: exit code %d:\n%s", f.name, code, got)
			}
		}
	}
}

func TestPriceImportReadsExcelsPlainCSVInTheGivenCodePage(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1))
	for _, c := range []struct {
		flag string
		page encoding.Encoding
		name string
	}{
		{"cp1252", charmap.Windows1252, "Fräser „groß“"},
		{"cp1250", charmap.Windows1250, "Náčrtník"},
	} {
		text := "product;features;seats;price;vendor\r\nplain;view;1;10;acme\r\n" + c.name + ";cad;10;100;acme\r\n"
		file := writeTempFile(t, "products.csv", savedIn(t, c.page, text))
		s.expect(t, cli.ExitError1, "price import "+file, "line 3", "--encoding")
		s.expect(t, cli.ExitOK, "price import --encoding "+c.flag+" "+file, c.name)
		for _, e := range []encoding.Encoding{unicode.UTF8, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)} {
			s.expect(t, cli.ExitOK, "price import --encoding "+c.flag+" "+writeTempFile(t, "products.csv", savedIn(t, e, text)), "2 unchanged")
		}
	}
	file := writeTempFile(t, "products.csv", "product;seats;vendor\n\x81;1;acme\n")
	s.expect(t, cli.ExitError1, "price import --encoding cp1252 "+file, "line 2", "--encoding")
	s.expect(t, cli.ExitUsage, "price import --encoding klingon "+file, "not a known code page")
}

func TestPolicyAndProductsThatAreSavedWithOutAreImportedUnchanged(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1))
	dir := t.TempDir()
	policy, products := filepath.Join(dir, "policy.yaml"), filepath.Join(dir, "products.csv")
	s.expect(t, cli.ExitOK, "policy apply "+writeTempFile(t, "p.yaml", "exclude: [{feature: cad, user: françois}] # Büro\n"))
	s.expect(t, cli.ExitOK, "price import "+writeTempFile(t, "p.csv", "product,features,seats,price,vendor\nStrömung,cad,5,1299,acme\n"))

	for _, c := range []struct{ command, file, printing, mark string }{
		{"policy show", policy, "policy show", ""},
		{"price products", products, "price products -o csv", "\ufeff"}, // without the mark, Excel assumes the system's code page
	} {
		printed := s.expect(t, cli.ExitOK, c.printing)
		if out := s.expect(t, cli.ExitOK, c.command+" --out "+c.file); out != "" {
			t.Errorf("%s also printed:\n%s", c.command, out)
		}
		if saved, err := os.ReadFile(c.file); err != nil || string(saved) != c.mark+printed {
			t.Errorf("%s saved %q, want %q: %v", c.command, saved, c.mark+printed, err)
		}
		if out := s.expect(t, cli.ExitOK, c.command+" --out -"); out != printed {
			t.Errorf("%s --out - printed %q, want %q", c.command, out, printed)
		}
		s.expect(t, cli.ExitError1, c.command+" --out "+writeTempFile(t, "edited", "edited"), "already exists")
	}
	s.expect(t, cli.ExitOK, "policy apply "+policy, "already up to date")
	s.expect(t, cli.ExitOK, "price import "+products, "0 added, 0 changed, 1 unchanged")
}

func TestMirrorCheckReadsTheStatusReportInTheConfiguredCodePage(t *testing.T) {
	t.Parallel()
	status := writeTempFile(t, "status.txt", savedIn(t, charmap.Windows1251, "total cad 5\nиванов ws1 cad 1\n"))
	settings := writeTempFile(t, "mirror.yaml", "mirror: {name: x, command: [cat], debug_log_encoding: cp1251}\n")
	if stdout, stderr := runExpecting(t, 0, nil, "mirror", "check", status, "--config", settings); !strings.Contains(stdout, "иванов") || stderr != "" {
		t.Errorf("with the setting:\n%s%s", stdout, stderr)
	}
	if _, stderr := runExpecting(t, 0, nil, "mirror", "check", status); !strings.Contains(stderr, "mirror.debug_log_encoding") {
		t.Errorf("without the setting, no warning names it:\n%s", stderr)
	}
}

func TestMirrorReportsHoldersInTheConfiguredCodePage(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1))
	foreign := lmstatFile{t, writeTempFile(t, "lmstat.txt", ""), 2}
	foreign.setHolders(savedIn(t, charmap.Windows1251, "иванов ws1"))
	settings := writeTempFile(t, "mirror.yaml", "mirror: {name: old, command: [cat, "+foreign.name+"], debug_log_encoding: cp1251}\n")
	start(t, environment(s.envWithRole(t, "mirror")), "mirror", "--config", settings)
	foreign.awaitInUse(s, 1)
	s.expect(t, cli.ExitOK, "leases", "иванов")
}
