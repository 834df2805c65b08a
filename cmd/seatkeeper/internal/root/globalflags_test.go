package root_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
)

// changeAllTenants lists the commands that affect every tenant. They must refuse --tenant, because ignoring the flag would change
// tenants that it does not name.
var changeAllTenants = []string{"snapshot restore", "backup restore", "restore", "license trust", "license untrust"}

// changeOneTenant lists the commands that must refuse an empty --tenant. If they ignored it, they would revoke or grant something
// in the wrong tenant.
var changeOneTenant = []string{"connection-string", "kill", "license remove", "mirror remove", "operator lift-fence", "policy apply", "token create",
	"usage imports remove"}

func TestEveryCommandAcceptsEveryGlobalFlag(t *testing.T) {
	t.Chdir(t.TempDir())
	clitest.Run(t, nil, "tls", "ca", "create")
	clitest.Run(t, nil, "tls", "cert", "create", "ann", "--client")
	values := map[string]string{
		"addr": "127.0.0.1:1", "tenant": "beta", "config": clitest.WriteFile(t, "client.yaml", "client: {}\n"), "cacert": "ca.pem",
		"client-cert": "ann.pem", "client-key": "ann-key.pem", "proxy": "none", "timeout": "5s", "output": "json", "json": "true",
	}
	var all []string
	root.Command(&cli.App{}).PersistentFlags().VisitAll(func(f *pflag.Flag) {
		all = append(all, "--"+f.Name+"="+values[f.Name])
	})
	withoutTenant := slices.DeleteFunc(slices.Clone(all), func(flag string) bool { return flag == "--tenant=beta" })
	eachCommand(func(_ *cobra.Command, path []string) {
		name := strings.Join(path, " ")
		check := func(refused bool, flags ...string) {
			want := cli.ExitOK
			if refused {
				want = cli.ExitUsage
			}
			if code, stderr := parse(path, flags...); code != want {
				t.Errorf("%s %q: exit code %d, want %d; stderr: %s", name, flags, code, want, stderr)
			}
		}
		allTenants := slices.Contains(changeAllTenants, name)
		check(allTenants, all...)
		check(false, "--addr=127.0.0.1:1", "--addr=127.0.0.1:2", "--config=", "-o", "yaml", "-o", "csv")
		if !allTenants && !slices.Contains(changeOneTenant, name) {
			check(false, "--tenant=", "--addr=", "--config=", "--cacert=", "--client-cert=", "--client-key=", "--proxy=", "--output=")
			return
		}
		check(false, withoutTenant...)
		check(true, "--tenant=")
		check(true, "--addr=")
		check(true, "--config=")
	})
}

func TestAnIgnoredGlobalFlagGivesOneWarning(t *testing.T) {
	for line, want := range map[string]string{
		"version --tenant default":        "--tenant has no effect on `seatkeeper version`",
		"members --tenant default":        "--tenant has no effect",
		"license keygen --addr node-1":    "--addr has no effect",
		"server --addr node-1":            "--addr has no effect",
		"config init --config -":          "--config has no effect",
		"doctor --timeout 5s":             "--timeout has no effect",
		"top --json":                      "prints only text",
		"lmutil -o json":                  "--output has no effect",
		"agent -o yaml":                   "--output has no effect",
		"leases --tenant=":                "--tenant is empty",
		"leases --tenant a --tenant b":    "--tenant was given twice",
		"leases --tenant a --tenant a":    "",
		"leases --tenant a --proxy=":      "",
		"gate kubernetes --tenant=":       "",
		"top -o table --addr 127.0.0.1:1": "",
	} {
		command, flags, _ := strings.Cut(line, " -")
		code, stderr := parse(strings.Fields(command), strings.Fields("-"+flags)...)
		if code != 0 || !strings.Contains(stderr, want) || strings.Count(stderr, "\n") != min(len(want), 1) {
			t.Errorf("%s: exit code %d, stderr %q; want 0 and %q", line, code, stderr, want)
		}
	}
}

func TestGlobalFlagsUseTheirLastValueAndIgnoreEmptyValues(t *testing.T) {
	env := map[string]string{"SEATKEEPER_TENANT": "lab"}
	_, stdout, _ := clitest.Run(t, env, "--addr", "first", "--json", "config", "show", "--addr", "last", "--tenant", "", "-o", "csv")
	for _, want := range []string{"\nclient.addr,last,flag\n", "\nclient.tenant,lab,env SEATKEEPER_TENANT\n"} {
		if !strings.Contains(stdout, want) {
			t.Errorf("%q is missing in:\n%s", want, stdout)
		}
	}
}

// A command's own argument or input file can name a tenant (here "beta") or a config file, and then overrides the global flag.
// The mock server refuses every request, but records whether the request named the tenant "beta".
func TestArgumentsAndInputFilesTakePrecedenceOverGlobalFlags(t *testing.T) {
	files := strings.NewReplacer(
		"POLICY", clitest.WriteFile(t, "policy.yaml", "tenant: beta\n"),
		"STATE", clitest.WriteFile(t, "seat", `{"session_id": "`+someSession+`", "session_secret": "`+someSession+`", "tenant": "beta"}`))
	for _, line := range []string{"tenant show beta", "token create --role viewer --only-tenant beta", "policy check POLICY", "renew --state STATE"} {
		code, stderr, sent := runRefused(t, append(strings.Fields(files.Replace(line)), "--tenant", "default"))
		if code == cli.ExitUsage || !sent || !strings.Contains(stderr, "warning: ") || !strings.Contains(stderr, "--tenant") {
			t.Errorf("%s: exit code %d, tenant sent: %v, stderr %q", line, code, sent, stderr)
		}
	}
	if code, stderr, sent := runRefused(t, strings.Fields(files.Replace("policy apply POLICY --tenant default"))); code != cli.ExitUsage || sent {
		t.Errorf("a policy for another tenant: exit code %d, tenant sent: %v, stderr %q", code, sent, stderr)
	}
	node := clitest.WriteFile(t, "node.yaml", "name: n1\ninsecure: true\ndata_dir: "+t.TempDir()+"\n")
	code, stdout, stderr := clitest.Run(t, nil, "--config", "admin.yaml", "config", "validate", node)
	if code != 0 || !strings.Contains(stdout, "node n1") || !strings.Contains(stderr, "--config has no effect") {
		t.Errorf("two config files: exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
}

func TestGlobalFlagsCanPrecedeAFlexNetCompatibleSubcommand(t *testing.T) {
	code, stdout, stderr := clitest.Run(t, nil, "-o", "json", "--tenant", "lab", "lmutil", "-help")
	if code != 0 || !strings.Contains(stdout, "usage: lmutil") || !strings.Contains(stderr, "prints only text") {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
}

func TestRevokingTheTokensOfAUserRefusesAnEmptyTenant(t *testing.T) {
	for _, tenant := range []string{"", " "} {
		code, _, stderr := clitest.Run(t, nil, "token", "revoke", "--user", "ann", "--tenant", tenant, "--addr", "127.0.0.1:1", "--timeout", "1ms")
		if code != cli.ExitUsage || !strings.Contains(stderr, "--tenant is empty") {
			t.Errorf("tenant %q: exit code %d, want %d; stderr: %s", tenant, code, cli.ExitUsage, stderr)
		}
	}
}
