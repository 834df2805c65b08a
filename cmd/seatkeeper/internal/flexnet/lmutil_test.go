package flexnet

import (
	"bytes"
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestLmstatTakesItsFlagsInAnyOrder(t *testing.T) {
	for _, c := range []struct {
		args string
		want lmstatFlags
		view lmView
	}{
		{"", lmstatFlags{}, lmView{NoFeatures: true}},
		{"-a", lmstatFlags{all: true}, lmView{}},
		{"-a -c 7800@n1,7800@n2 -t 5", lmstatFlags{all: true, list: "7800@n1,7800@n2", timeout: 5 * time.Second}, lmView{}},
		{"-c 7800@n1 -f cad -A", lmstatFlags{list: "7800@n1", features: true, feature: "cad", active: true}, lmView{Feature: "cad", Active: true}},
		{"-f -S acme", lmstatFlags{features: true, vendors: true, vendor: "acme"}, lmView{Vendor: "acme"}},
		{"-s n1", lmstatFlags{servers: true, server: "n1"}, lmView{ServersOnly: true, NoFeatures: true}},
		{"-s -a", lmstatFlags{servers: true, all: true}, lmView{}},
		{"-asec", lmstatFlags{all: true, seconds: true}, lmView{Seconds: true}},
		{"-i cad", lmstatFlags{licenses: true, license: "cad"}, lmView{NoFeatures: true}},
		{"-c@n1 -sn2", lmstatFlags{list: "@n1", servers: true, server: "n2"}, lmView{ServersOnly: true, NoFeatures: true}},
		{"-lm -vd", lmstatFlags{servers: true, daemons: true}, lmView{NoFeatures: true}},
		{"-a --no-user-info -proj -old", lmstatFlags{all: true, noUsers: true}, lmView{NoUsers: true}},
		{"-v", lmstatFlags{version: true}, lmView{NoFeatures: true}},
	} {
		got, err := ParseLmstat(strings.Fields(c.args))
		if err != nil || got != c.want || got.View() != c.view {
			t.Errorf("lmstat %s: %+v (view %+v) %v\nwant %+v (view %+v)", c.args, got, got.View(), err, c.want, c.view)
		}
	}
	for _, args := range []string{"-x", "-c", "-t", "-t 0", "-t x", "cad"} {
		if _, err := ParseLmstat(strings.Fields(args)); err == nil {
			t.Errorf("lmstat %s was accepted", args)
		}
	}
}

func TestProgramNameSelectsTheFlexNetTool(t *testing.T) {
	for _, c := range []struct{ args, want string }{
		{"/usr/bin/seatkeeper status", "status"},
		{"lmutil lmstat -a", "lmutil lmstat -a"},
		{"/opt/bin/lmstat -a -c x", "lmutil lmstat -a -c x"},
		{"LMREMOVE.EXE f u h d", "lmutil lmremove f u h d"},
		{"lmdown", "lmutil lmdown"},
	} {
		if got := LmArgs(strings.Fields(c.args)); strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q, want %s", c.args, got, c.want)
		}
	}
}

// describeSearchPath resolves a license search path. It describes each entry by its server addresses or its FlexNet error code.
func describeSearchPath(t *testing.T, list string) string {
	cfg, err := config.Load("", os.LookupEnv, nil)
	if err != nil {
		t.Fatal(err)
	}
	var systems []string
	for _, e := range (&lmutil{App: &cli.App{LookupEnv: os.LookupEnv, Cfg: cfg}}).searchPath(list) {
		if e.missing != nil {
			e.addresses = strconv.Itoa(e.missing.code)
		}
		systems = append(systems, e.addresses)
	}
	return strings.Join(systems, " ")
}

func clearSearchPath(t *testing.T) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasSuffix(name, "_LICENSE_FILE") || strings.HasPrefix(name, "SEATKEEPER_") {
			t.Setenv(name, "")
		}
	}
}

func TestFlexNetSearchPathsResolveToServerAddresses(t *testing.T) {
	clearSearchPath(t)
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"a.lic": "\ufeffSERVER n1.example.com ANY 7800\r\nserver n2 001122334455\r\nVENDOR acme\r\nUSE_SERVER\r\nSERVER this_host ANY 7820 x\r\n",
		"b.lic": "SERVER b ANY 1", "copy.lic": "SERVER b ANY 1", "local.lic": "FEATURE f v 1 permanent 0", "old.bak": "SERVER old ANY 1",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for list, want := range map[string]string{
		"7800@n1,7810@n2":                    "7800@n1,7810@n2",
		"7800@n1:7810@n2:@n3":                "7800@n1 7810@n2 @n3",
		"7800@n1;7810@n2":                    "7800@n1 7810@n2",
		".":                                  "n1.example.com:7800,n2:7800,localhost:7820 b:1",
		"7810@n2:b.lic:1@c":                  "7810@n2 b:1 1@c",
		"https://n1:7800,[::1]:7800:n2:7800": "https://n1:7800,[::1]:7800 n2:7800",
		"/no/such.lic,7800@n1":               "7800@n1",
		"/no/such.lic:7800@n1":               "-1 7800@n1",
		`C:\flex\nosuch.lic`:                 "-1",
		",":                                  "-1",
		t.TempDir():                          "-1",
		"local.lic":                          "-13",
	} {
		if got := describeSearchPath(t, list); got != want {
			t.Errorf("-c %s: %q, want %q", list, got, want)
		}
	}
}

func TestServersAreReadFromFlexNetEnvironmentVariables(t *testing.T) {
	clearSearchPath(t)
	for _, c := range []struct{ name, value, want string }{
		{"LM_LICENSE_FILE", "", config.Default().Client.Addr},
		{"LM_LICENSE_FILE", "/no/such.lic", "-1"},
		{"LM_LICENSE_FILE", "1@a:2@b", "1@a 2@b"},
		{"MLM_LICENSE_FILE", "2@b", "2@b 1@a"},
		{"SEATKEEPER_ADDR", "c:3", "c:3"},
	} {
		t.Setenv(c.name, c.value)
		if got := describeSearchPath(t, ""); got != c.want {
			t.Errorf("after %s=%s: %s, want %s", c.name, c.value, got, c.want)
		}
	}
}

func TestLmutilUsesTheFirstRespondingNodeIfTheLeaderHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := func(ctx context.Context) (string, error) {
			<-ctx.Done()
			return "", cli.Exitf(cli.ExitUnreachable, "no answer")
		}
		answers := func(context.Context) (string, error) { return "licences", nil }
		began := time.Now()
		got, err := leaderOrAny(t.Context(), leaderWait, hangs, []func(context.Context) (string, error){hangs, answers})
		if took := time.Since(began); got != "licences" || err != nil || took > time.Second {
			t.Errorf("%q, %v after %v", got, err, took)
		}
	})
}

func TestLmhostidPrintsTheHostIDAndRejectsUnsupportedIDTypes(t *testing.T) {
	var out bytes.Buffer
	u := &lmutil{stdout: &out}
	if u.lmhostid(t.Context(), []string{"-hostname", "-n"}) != nil || u.lmhostid(t.Context(), []string{"-vsn"}) == nil || out.String() != "HOSTNAME="+config.OSHost()+"\n" {
		t.Error(out.String())
	}
}

func TestLinuxPackagesInstallALinkForEveryFlexNetTool(t *testing.T) {
	text, err := os.ReadFile("../../../../deploy/nfpm.yaml")
	for _, tool := range lmTools {
		if !bytes.Contains(text, []byte("/usr/lib/seatkeeper/bin/"+tool.name+",")) {
			t.Errorf("no link for %s (%v)", tool.name, err)
		}
	}
}

// FlexNet's port@host syntax cannot request TLS, so the client settings decide whether a server is contacted over HTTPS.
func TestFlexNetServerListsUseTLSIfTheClientSettingsDo(t *testing.T) {
	for _, c := range []struct {
		list, want string
		settings   config.Client
	}{
		{"7800@n1,n2:7810", "7800@n1,n2:7810", config.Client{Addr: "127.0.0.1:7800"}},
		{"7800@n1,n2:7810,@n3", "https://n1:7800,https://n2:7810,https://n3:7800", config.Client{Addr: "127.0.0.1:7800", CACert: "ca.pem"}},
		{"7800@n1,https://n2:7810", "https://n1:7800,https://n2:7810", config.Client{Addr: "https://n1:7800"}},
		{"http://n1:7800", "http://n1:7800", config.Client{Addr: "https://n1:7800"}},
	} {
		if got := lmSecured(c.list, c.settings); got != c.want {
			t.Errorf("%s with the settings %+v: %s, want %s", c.list, c.settings, got, c.want)
		}
	}
}

func TestLmremoveMatchesHoldersByTheNamesThatLmstatPrints(t *testing.T) {
	l := &pb.LeaseEntry{Feature: "cad", User: "Ann Lee", Host: "build_7", Display: "", Handle: 42}
	for args, want := range map[string]bool{
		"cad Ann_Lee build-7 -":    true,
		"cad Ann_Lee build-7":      true,
		"cad Ann_Lee build_7 -":    true,
		"cad Ann_Lee build-7 :0":   false,
		"cad bob build-7 -":        false,
		"mesh Ann_Lee build-7 -":   false,
		"-h cad node-1 7800 42":    true,
		"-h cad node-1 7800 43":    false,
		"-c 7800@n1 -h cad n 1 42": true,
	} {
		h, _, err := ParseLmremove(strings.Fields(args))
		if err != nil || h.selects(l) != want {
			t.Errorf("lmremove %s: %v %v, want %v", args, h.selects(l), err, want)
		}
	}
	for _, args := range []string{"", "cad", "-h cad n 1", "-h cad n 1 x", "a b c d e"} {
		if _, _, err := ParseLmremove(strings.Fields(args)); err == nil {
			t.Errorf("lmremove %s was accepted", args)
		}
	}
}

// FlexNet's own error text would mislead a user who lacks an access token, so lmstat also prints the real cause on stderr.
func TestLmstatExplainsAMissingAccessTokenOnStderr(t *testing.T) {
	var out, stderr bytes.Buffer
	u := &lmutil{App: &cli.App{Stderr: &stderr}, stdout: &out, now: time.Now}
	_ = u.statusError(t.Context(), lmReport{err: &cli.Refused{Reason: "unauthenticated", Message: "this cluster wants a token; set SEATKEEPER_TOKEN"}})
	if !strings.Contains(out.String(), "(-63,294)") || stderr.String() != "seatkeeper: unauthenticated: this cluster wants a token; set SEATKEEPER_TOKEN\n" {
		t.Errorf("stdout %s\nstderr %s", out.String(), stderr.String())
	}
}

// Leases that share seats appear as one line, so that the lines add up to the seats in use instead of the number of sessions.
func TestLeasesThatShareSeatsAreMergedIntoOneLmstatLine(t *testing.T) {
	lease := func(handle, charge uint32, user, since string, count int32) *pb.LeaseEntry {
		return &pb.LeaseEntry{Feature: "cad", Version: "1.0", Vendor: "acme", Handle: handle, Charge: charge, User: user, Host: "h", Since: since, Count: count}
	}
	got := chargesOf([]*pb.LeaseEntry{
		lease(3, 7, "ann", "2026-01-01T10:00:05Z", 3), lease(1, 7, "ann", "2026-01-01T10:00:00Z", 1), lease(2, 8, "bob", "2026-01-01T10:00:02Z", 2),
	})
	if len(got) != 2 || got[0].Handle != 1 || got[0].Count != 3 || got[1].User != "bob" || got[1].Count != 2 {
		t.Errorf("lines %v, want ann's oldest lease with 3 seats and bob's with 2", got)
	}
}

func TestLmstatGivesEachServerAUniqueHostName(t *testing.T) {
	for _, c := range []struct {
		name  string
		nodes []nodeInfo
		want  []string
	}{
		{"by DNS name", []nodeInfo{{"a", "n1.example.com:7800", "leader", ""}, {"b", "n2.example.com:7800", "follower", ""}}, []string{"n1.example.com", "n2.example.com"}},
		{"IP addresses", []nodeInfo{{"node-1", "127.0.0.1:7800", "leader", ""}, {"node-2", "127.0.0.1:7810", "follower", ""}}, []string{"node-1", "node-2"}},
		{"duplicate first DNS label", []nodeInfo{{"node-1", "n1.a:7800", "leader", ""}, {"node-2", "n1.b:7800", "follower", ""}}, []string{"node-1", "node-2"}},
		{"underscores", []nodeInfo{{"node_1", "n_1.a:7800", "leader", ""}, {"node-2", "n2:7800", "follower", ""}}, []string{"node-1", "node-2"}},
		{"node without a known address", []nodeInfo{{"a", "n1.lab:1", "leader", ""}, {"b", "", "unreachable", ""}}, []string{"n1.lab", "b"}},
		{"duplicate node name", []nodeInfo{{"n", "", "leader", ""}, {"n", "", "unreachable", ""}}, []string{"n", "n-2"}},
	} {
		var got []string
		for _, n := range lmNodes(c.nodes) {
			got = append(got, n.Host)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

// Monitoring tools such as phpLicenseWatcher expect the server version to match v\d+(\.\d+)+.
func TestLmstatServerVersionIsAlwaysADottedNumber(t *testing.T) {
	for version, want := range map[string]string{"v1.2.3": "v1.2.3", "v1.2.3-4-gabc": "v1.2.3", "774967b": "v1.0", "devel": "v1.0", "": "v1.0"} {
		if got := lmServerVersion(version); got != want {
			t.Errorf("%q: %s, want %s", version, got, want)
		}
	}
}
