package root_test

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/localnode"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/server"
	"github.com/seatkeeper/seatkeeper/internal/strictyaml"
	"github.com/seatkeeper/seatkeeper/lease/policyfile"
)

func TestDefaultConfigLacksOnlyTLS(t *testing.T) {
	c := config.Default()
	if found := c.Validate(); len(found) != 1 || found[0].Key != "tls" {
		t.Fatalf("the default config has the problems %v", found)
	}
}

func TestConfigInitTemplateMatchesTheDefaults(t *testing.T) {
	text, err := server.ConfigTemplate()
	if err != nil {
		t.Fatal(err)
	}
	l, err := config.Load(clitest.WriteFile(t, "node.yaml", text), clitest.NoEnv, nil)
	if err != nil {
		t.Fatal(err)
	}
	if found := l.Validate(); len(found) != 1 || found[0].Key != "tls" {
		t.Fatalf("the template has the problems %v", found)
	}
	want := config.Default()
	want.Gossip.Key = l.Gossip.Key
	if want.Mirror.HeadroomSeats != 0 {
		t.Error("an omitted mirror.headroom_seats must mean 0")
	}
	want.Mirror.HeadroomSeats = 1
	want.Notify.MinSeverity = "warning"
	plain := func(c config.Config) string {
		var b strings.Builder
		for _, f := range (&config.Loaded{Config: c}).Fields() {
			b.WriteString(f.Key + "=" + f.Text() + "\n")
		}
		return b.String()
	}
	if got, want := plain(l.Config), plain(want); got != want {
		t.Errorf("the written file says\n%s\nthe defaults are\n%s", got, want)
	}
	for _, f := range l.Fields() {
		key := f.Key[strings.LastIndexByte(f.Key, '.')+1:]
		switch f.Key {
		case "client.token", "client.cacert", "client.client_cert", "client.client_key", "client.proxy", "client.format":
			// The template omits these settings, because they are normally set with flags or environment variables.
			continue
		}
		if !strings.Contains(text, key+":") {
			t.Errorf("the written file does not mention %s", f.Key)
		}
	}
}

func TestSettingsComeFromFlagThenEnvironmentThenFileThenDefault(t *testing.T) {
	file := clitest.WriteFile(t, "c.yaml", "client:\n  tenant: from-file\n  addr: 10.0.0.1:1\n  format: yaml\n")
	env := func(name string) (string, bool) {
		v, ok := map[string]string{"SEATKEEPER_TENANT": "from-env", "SEATKEEPER_ADDR": "10.0.0.2:2"}[name]
		return v, ok
	}
	l, err := config.Load(file, env, map[string]string{"client.tenant": "from-flag"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ key, got, want, origin string }{
		{"client.tenant", l.Client.Tenant, "from-flag", "flag"},
		{"client.addr", l.Client.Addr, "10.0.0.2:2", "env SEATKEEPER_ADDR"},
		{"client.format", l.Client.Format, "yaml", file + ":4"},
		{"client.token", l.Client.Token, "", ""},
	} {
		if c.got != c.want || l.Origin[c.key] != c.origin {
			t.Errorf("%s = %q from %q, want %q from %q", c.key, c.got, l.Origin[c.key], c.want, c.origin)
		}
	}
}

// limits.in_flight_of overrides the limit on in-flight requests for individual tenants.
func TestPerTenantInFlightLimitsAreReadFromFileOrEnvironment(t *testing.T) {
	for name, c := range map[string]struct{ file, env, want string }{
		"from the file":             {"limits: {in_flight_of: {umbra: 30, acme: 200, 2024: 5}}", "", "2024=5,acme=200,umbra=30"},
		"from a variable":           {"limits: {in_flight_of: {acme: 200}}", "umbra=30, acme=100", "acme=100,umbra=30"},
		"value is not a number":     {"limits: {in_flight_of: {acme: many}}", "", `"many" is not valid here: expected a whole number`},
		"variable without a number": {"", "acme", `limits.in_flight_of (env SEATKEEPER_LIMITS_IN_FLIGHT_OF): invalid item "acme": use a comma-separated list of NAME=NUMBER`},
	} {
		env := func(key string) (string, bool) {
			return map[string]string{"SEATKEEPER_LIMITS_IN_FLIGHT_OF": c.env}[key], true
		}
		l, err := config.Load(clitest.WriteFile(t, "node.yaml", c.file), env, nil)
		got := ""
		if err != nil {
			got = err.Error()
		} else {
			for _, s := range l.Settings() {
				if s.Key == "limits.in_flight_of" {
					got = s.Value
				}
			}
		}
		if !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestRaftTimeoutSettingSetsTheHeartbeatTimeout(t *testing.T) {
	l, err := config.Load(clitest.WriteFile(t, "node.yaml", "raft: {timeout: 800ms}"), clitest.NoEnv, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := localnode.ClusterConfig(l, nil, nil, nil).HeartbeatTimeout; got != 800*time.Millisecond {
		t.Errorf("the heartbeat timeout is %v, want 800ms", got)
	}
}

func TestEmptyConfigFileKeepsTheDefaults(t *testing.T) {
	for _, text := range []string{"", "# all is commented out\n", "---\n"} {
		l, err := config.Load(clitest.WriteFile(t, "node.yaml", text), clitest.NoEnv, nil)
		if err != nil {
			t.Fatal(err)
		}
		if want := config.Default(); !reflect.DeepEqual(l.Config, want) {
			t.Errorf("%q gives %+v", text, l.Config)
		}
	}
}

// Windows Notepad can save a file as "UTF-8 with BOM" or as "Unicode", which means UTF-16.
func TestYAMLFilesAreReadInWindowsEncodings(t *testing.T) {
	settings, policy := "# Müller\r\nname: node-7\r\n", "groups:\r\n  - {name: designers, members: [jörg]}\r\n"
	for how, encoding := range map[string]encoding.Encoding{
		"UTF-8 with BOM":       unicode.UTF8BOM,
		"UTF-16 little-endian": unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
		"UTF-16 big-endian":    unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
	} {
		saved := func(text string) string {
			file, err := encoding.NewEncoder().String(text)
			if err != nil {
				t.Fatal(err)
			}
			return file
		}
		if l, err := config.Load(clitest.WriteFile(t, "node.yaml", saved(settings)), clitest.NoEnv, nil); err != nil || l.Name != "node-7" {
			t.Errorf("%s: config %v", how, err)
		}
		if src, err := policyfile.Read("p.yaml", []byte(saved(policy))); err != nil || len(src.Policy.Groups) != 1 || src.Policy.Groups[0].Members[0] != "jörg" {
			t.Errorf("%s: policy %v", how, err)
		}
	}
}

func TestNodeWithoutTLSRequiresTheInsecureSetting(t *testing.T) {
	for _, c := range []struct {
		name, bind, advertise string
		insecure, want        bool
	}{
		{"loopback", "127.0.0.1:7800", "", false, false},
		{"IPv6 loopback", "[::1]:7800", "", false, false},
		{"localhost", "localhost:7800", "", false, false},
		{"loopback allowed by insecure", "127.0.0.1:7800", "", true, true},
		{"all interfaces", "0.0.0.0:7800", "127.0.0.1:7800", false, false},
		{"all IPv6 interfaces", "[::]:7800", "127.0.0.1:7800", false, false},
		{"without a host", ":7800", "127.0.0.1:7800", false, false},
		{"non-loopback address", "192.0.2.1:7800", "", false, false},
		{"host name", "node-1.example.com:7800", "", false, false},
		{"non-loopback advertised address", "127.0.0.1:7800", "192.0.2.1:7800", false, false},
		{"allowed by insecure", "0.0.0.0:7800", "192.0.2.1:7800", true, true},
		{"wildcard advertised address", "0.0.0.0:7800", "0.0.0.0:7800", true, false},
		{"all interfaces without an advertised address", "0.0.0.0:7800", "", true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := config.Default()
			cfg.API, cfg.Insecure = config.Endpoint{Bind: c.bind, Advertise: c.advertise}, c.insecure
			if found := cfg.Validate(); (len(found) == 0) != c.want {
				t.Errorf("problems %v, want valid: %v", found, c.want)
			}
		})
	}
}

func TestNodeThatMayAdmitUsersByCertificateAloneIsToldWhatToDoFirst(t *testing.T) {
	cfg := config.Default()
	cfg.TLS.Cert, cfg.TLS.Key, cfg.TLS.CA = "node.pem", "node-key.pem", "ca.pem"
	if found := cfg.Validate(); len(found) > 0 || !cfg.TokensRequired() {
		t.Errorf("TLS alone: problems %v, tokens required: %v", found, cfg.TokensRequired())
	}
	cfg.TLS.ClientCerts = config.ClientCertsRequired
	if found := cfg.Validate(); len(found) != 1 || !strings.Contains(found[0].Message, "access.networks") {
		t.Errorf("only client certificates: %v", found)
	}
	cfg.ACL.Required = true
	if found := cfg.Validate(); len(found) > 0 {
		t.Errorf("after the step: %v", found)
	}
}

func TestNumericSettingsAreRangeChecked(t *testing.T) {
	for _, c := range []struct {
		key  string
		set  func(*config.Config)
		want bool
	}{
		{"limits.in_flight_per_tenant", func(c *config.Config) { c.Limits.InFlightPerTenant = 0 }, false},
		{"limits.in_flight_per_tenant", func(c *config.Config) { c.Limits.InFlightPerTenant = 1 }, true},
		{"limits.connections", func(c *config.Config) { c.Limits.Connections = 0 }, true},
		{"limits.connections", func(c *config.Config) { c.Limits.Connections = -1 }, false},
		{"limits.pipelines", func(c *config.Config) { c.Limits.Pipelines = 0 }, true},
		{"limits.pipelines", func(c *config.Config) { c.Limits.Pipelines = -1 }, false},
		{"limits.in_flight_of.acme", func(c *config.Config) { c.Limits.InFlightOf = map[string]int{"acme": 1} }, true},
		{"limits.in_flight_of.acme", func(c *config.Config) { c.Limits.InFlightOf = map[string]int{"acme": 0, "umbra": 1} }, false},
		{"raft.timeout", func(c *config.Config) { c.Raft.Timeout = config.MinRaftTimeout.String() }, true},
		{"raft.timeout", func(c *config.Config) { c.Raft.Timeout = "99ms" }, false},
		{"raft.timeout", func(c *config.Config) { c.Raft.Timeout = config.MaxRaftTimeout.String() }, true},
		{"raft.timeout", func(c *config.Config) { c.Raft.Timeout = "2001ms" }, false},
		{"raft.timeout", func(c *config.Config) { c.Raft.Timeout = "200" }, false},
		{"snapshots.entries", func(c *config.Config) { c.Snapshots.Entries = config.MinSnapshotEntries - 1 }, false},
		{"snapshots.entries", func(c *config.Config) { c.Snapshots.Entries = config.MinSnapshotEntries }, true},
		{"snapshots.entries", func(c *config.Config) { c.Snapshots.Entries = config.MaxSnapshotEntries + 1 }, false},
		{"snapshots.bytes", func(c *config.Config) { c.Snapshots.Bytes = config.MinSnapshotBytes - 1 }, false},
		{"snapshots.bytes", func(c *config.Config) { c.Snapshots.Bytes = config.MaxSnapshotBytes }, true},
		{"snapshots.bytes", func(c *config.Config) { c.Snapshots.Bytes = config.MaxSnapshotBytes + 1 }, false},
		{"disk.low_percent", func(c *config.Config) { c.Disk.LowPercent = 0 }, false},
		{"disk.low_percent", func(c *config.Config) { c.Disk.LowPercent = 100 }, true},
		{"disk.low_mib", func(c *config.Config) { c.Disk.LowMiB = cluster.MinLowMiB - 1 }, false},
		{"disk.low_mib", func(c *config.Config) { c.Disk.LowMiB = cluster.MaxLowMiB }, true},
	} {
		cfg := config.Default()
		cfg.Insecure = true
		c.set(&cfg)
		found := cfg.Validate()
		if (len(found) == 0) != c.want || len(found) > 0 && found[0].Key != c.key {
			t.Errorf("%s: problems %v, want valid: %v", c.key, found, c.want)
		}
	}
}

// A server's config errors end up in the system journal, so they must not quote a secret from the file.
func TestConfigErrorsDoNotRevealSecrets(t *testing.T) {
	const secret = "c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0LXNlY3I="
	for _, text := range []string{
		"gossip:\n  key: SECRET\ndta_dir: x\n",
		"gossip:\n  kye: SECRET\n",
		"gossip:\n  key:SECRET\n  bind: 127.0.0.1:1\n",
		"gossip:\n  key: \"SECRET\n",
		"gossip:\n\tkey: SECRET\n",
		"gossip: SECRET\n",
		"gossip: {key: SECRET, bnd: x}\n",
		"gossip: {keys: SECRET}\n",
		"gossip: {bind: nowhere, key: SECRET} # not SECRET\n",
		"gossip:\n  keys:\n    - SECRET\n    - SECRET SECRET\n",
		"name: \"n1\ngossip: {key: SECRET}\n",
		"client: {token: {SECRET: x}}\n",
		"SECRET\n",
		"- SECRET\n",
		"-----BEGIN PRIVATE KEY-----\nSECRET\n-----END PRIVATE KEY-----\n",
		"-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nSECRET\n-----END RSA PRIVATE KEY-----\n",
	} {
		var out strings.Builder
		a := &cli.App{Stderr: &out, LookupEnv: clitest.NoEnv}
		_, err := localnode.LoadServerConfig(a, []string{clitest.WriteFile(t, "node.yaml", strings.ReplaceAll(text, "SECRET", secret))})
		if err == nil {
			t.Errorf("%q was accepted", text)
			continue
		}
		if a.Report(err); strings.Contains(out.String(), secret[:8]) {
			t.Errorf("%q: %s", text, &out)
		}
	}
}

func TestConfigErrorExcerptShowsTheFaultyLine(t *testing.T) {
	for text, want := range map[string]string{
		"name: n1\nlog: {level: loud, format: text}\ndata_dir: x\n":   ">  2 | log: {level: loud, format: text}\n                    ^",
		"gossip: {key: 0123456789, bind: nowhere} # a comment\n":      ">  1 | gossip: {key: ***       , bind: nowhere}\n                                       ^",
		"name: n1\nraft: {bind: \"7801\"}\njoin: [127.0.0.1:1]\n\n\n": ">  2 | raft: {bind: \"7801\"}\n                    ^",
	} {
		l, err := config.Load(clitest.WriteFile(t, "node.yaml", text), clitest.NoEnv, nil)
		if err != nil {
			t.Fatal(err)
		}
		var wrong *config.Error
		if err := l.Check(); !errors.As(err, &wrong) || !slices.ContainsFunc(wrong.Problems, func(p config.Problem) bool { return p.Excerpt == want }) {
			t.Errorf("%q gives\n%+v", text, err)
		}
	}
}

func TestNearestKeyCorrectsMisspelledConfigKeys(t *testing.T) {
	for typed, want := range map[string]string{"dta_dir": "data_dir", "trusted_key": "trusted_keys", "jion": "join", "zzzzzz": ""} {
		if got := strictyaml.NearestKey(typed, reflect.TypeFor[config.Config]()); got != want {
			t.Errorf("%q: %q, want %q", typed, got, want)
		}
	}
}

func FuzzConfigFileNeverPanics(f *testing.F) {
	text, err := server.ConfigTemplate()
	if err != nil {
		f.Fatal(err)
	}
	for _, seed := range []string{text, "", "- a", "a: b", "name: [", "name: {x: 1}", "\x00", "name: &a *a", "---\n---\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		l, err := config.Load(clitest.WriteFile(t, "f.yaml", text), clitest.NoEnv, nil)
		if err == nil {
			_ = l.Check()
		}
	})
}
