package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/connection"
)

func pinnedString(name string) string {
	return connection.String{Addresses: []string{"https://" + name}, Trust: connection.Trust{Fingerprints: []connection.Fingerprint{{1}}}, Token: name, Tenant: name}.Encode()
}

func TestConnectionStringsFollowThePrecedenceOfFlagsEnvironmentAndFiles(t *testing.T) {
	type settings = map[string]string
	dir := t.TempDir()
	save := func(name, content string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	home := settings{"HOME": dir, "APPDATA": dir}
	general := connection.UserFile(func(name string) (string, bool) { return home[name], true })
	if err := os.MkdirAll(filepath.Dir(general), 0o700); err != nil {
		t.Fatal(err)
	}
	for path, token := range map[string]string{general: "saved", connection.VendorFile(general, "acme"): "acme"} {
		if err := os.WriteFile(path, []byte(pinnedString(token)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	admin := save("admin.yaml", "client: {addr: 'https://file', token: file, cacert: ca.pem}")
	for name, c := range map[string]struct {
		file       string
		env, flags settings
		vendors    []string
		want       string // the address, the token and the CA file
	}{
		"a saved connection":                          {want: "https://saved saved "},
		"a saved connection and a token variable":     {env: settings{"SEATKEEPER_TOKEN": "env", "SEATKEEPER_CACERT": "old.pem"}, want: "https://saved env "},
		"a vendor's connection and a token variable":  {vendors: []string{"acme"}, env: settings{"SEATKEEPER_TOKEN": "env"}, want: "https://acme acme "},
		"a vendor's connection and a token in a file": {vendors: []string{"acme"}, file: save("token.yaml", "client: {token: file}"), want: "https://acme acme "},
		"another address":                             {env: settings{"SEATKEEPER_ADDR": "other"}, want: "other  "},
		"a config file":                               {file: admin, want: "https://file file ca.pem"},
		"a node's config file":                        {file: save("node.yaml", "name: n1"), want: "127.0.0.1:7800  "},
		"an agent's config file":                      {file: save("agent.yaml", "log: {level: debug}"), want: "https://saved saved "},
		"a string in a config file":                   {file: save("own.yaml", "client: {addr: "+pinnedString("file")+"}"), want: "https://file file "},
		"a variable over a file":                      {file: admin, env: settings{"SEATKEEPER_ADDR": pinnedString("env")}, want: "https://env env "},
		"a string and a token in variables":           {env: settings{"SEATKEEPER_ADDR": pinnedString("env"), "SEATKEEPER_TOKEN": "own"}, want: "https://env own "},
		"a flag over a variable":                      {env: settings{"SEATKEEPER_TOKEN": "env"}, flags: settings{"client.addr": pinnedString("flag")}, want: "https://flag flag "},
	} {
		l, err := Load(c.file, func(name string) (string, bool) { return c.env[name], c.env[name] != "" }, c.flags)
		if err == nil {
			err = l.UseSavedConnection(func(name string) (string, bool) { return home[name], true }, c.vendors)
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := l.Client.Addr + " " + l.Client.Token + " " + l.Client.CACert; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if shown := fmt.Sprint(l.Settings()); strings.Contains(shown, "skc_") {
			t.Errorf("%s: a support bundle would contain the string: %s", name, shown)
		}
	}
}

func TestConnectionStringTokenIsSentOnlyToItsOwnCluster(t *testing.T) {
	pinned, _ := Client{}.At(pinnedString("a"))
	if alias, _ := pinned.At("https://alias"); alias.Token != "a" || !alias.Trust().Pinned() {
		t.Errorf("another name of the cluster gets %+v", alias)
	}
	other := connection.String{Addresses: []string{"https://another-cluster.example.com"}}
	if c, _ := pinned.At(other.Encode()); c.Token != "" {
		t.Error("the token is sent to the cluster of a different connection string")
	}
	other.Token = "b"
	if c, _ := (Client{}).With(other).At("https://elsewhere"); c.Token != "" {
		t.Error("an address that cannot be verified gets the token")
	}
}

func TestSavedProxyGivesWayToSettingsAndStaysWithItsCluster(t *testing.T) {
	text := connection.String{Addresses: []string{"a"}, Proxy: "http://saved"}.Encode()
	for want, flags := range map[string]map[string]string{
		"http://saved": {"client.addr": text},
		"http://flag":  {"client.addr": text, "client.proxy": "http://flag"},
		"":             {"client.addr": text, "client.proxy": ""},
	} {
		l, err := Load("", func(string) (string, bool) { return "", false }, flags)
		if err != nil {
			t.Fatal(err)
		}
		if l.Client.Proxy != want {
			t.Errorf("got the proxy %q, want %q", l.Client.Proxy, want)
		}
		if other, _ := l.Client.At("b"); other.Proxy != flags["client.proxy"] {
			t.Errorf("another address gets the proxy %q", other.Proxy)
		}
	}
}
