package licenses_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/machine"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

const machineOrder = "seatkeeper-license/1\nlicense: trial\nvendor: acme\ntenant: default\ncluster: any\nissued: 2020-01-01\n" +
	"feature: draw\nversion: 1\ncount: 1\nserial: 1\nexpiry: "

// inVendorDirectory changes to a directory with a key pair and two documents. The returned function runs a license
// command with a damaged saved connection, and checks its exit code and output.
func inVendorDirectory(t *testing.T) (run func(line string, code int, texts ...string) string) {
	t.Chdir(t.TempDir())
	writeFile(t, "order.txt", machineOrder+"never\n")
	writeFile(t, "old.txt", machineOrder+"2020-12-31\n")
	env := map[string]string{"HOME": t.TempDir(), "APPDATA": t.TempDir()}
	saved := connection.UserFile(func(name string) (string, bool) { return env[name], env[name] != "" })
	if err := os.MkdirAll(filepath.Dir(saved), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFile(t, saved, "damaged")
	run = func(line string, code int, texts ...string) string {
		t.Helper()
		got, stdout, stderr := clitest.Run(t, env, strings.Fields("license "+line)...)
		output := stdout + stderr
		for _, text := range texts {
			if !strings.Contains(output, text) {
				t.Errorf("%s: the output lacks %q:\n%s", line, text, output)
			}
		}
		if got != code {
			t.Fatalf("%s: exit code %d, want %d:\n%s", line, got, code, output)
		}
		return output
	}
	run("keygen acme", 0)
	return run
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestMachineLicenseIsRequestedSignedAndVerifiedWithoutACluster(t *testing.T) {
	code, err := machine.Code("acme")
	if err != nil {
		t.Skip(err)
	}
	run := inVendorDirectory(t)
	run("request --machine", cli.ExitUsage, "needs --vendor")
	writeFile(t, "machine-Request-Ann", run("request --machine --vendor acme", 0, "\nmachine: "+code+"\n"))
	writeFile(t, "request.json", run("request --machine --vendor acme -o json", 0))
	other := license.MachineCode("other", "acme")
	if output := run("sign order.txt --key acme.signer.key --out both.lic --for "+other+" --for machine-Request-Ann", 0); output != "" {
		t.Errorf("unexpected warning: %s", output)
	}
	run("sign old.txt --key acme.signer.key --out old.lic --for request.json", 0)
	run("sign order.txt --key acme.signer.key --out other.lic --for "+other, 0)

	run("verify both.lic --key acme.verifier.key", 0, "is valid on this machine")
	run("verify old.lic --key acme.verifier.key", 1, "expired after 2020-12-31")
	ahead := time.Now().AddDate(0, 0, 3).Format(time.DateOnly)
	writeFile(t, "ahead.txt", strings.Replace(machineOrder, "2020-01-01", ahead, 1)+"2099-12-31\n")
	run("sign ahead.txt --key acme.signer.key --out ahead.lic --for request.json", 0)
	run("verify ahead.lic --key acme.verifier.key", 1, "correct the clock")
	run("verify other.lic --key acme.verifier.key", 1, "signature is valid", "another machine", code)
	run("inspect both.lic -o json", 0, `"machines"`, code, other, `"feature": "draw"`)
	if output := run("inspect both.lic", 0, code, other, "draw"); strings.Contains(output, "cluster") || strings.Contains(output, "SHARE") {
		t.Errorf("inspect shows terms that need a server:\n%s", output)
	}
}

func TestSigningAMachineLicenseReportsLikelyMistakes(t *testing.T) {
	run := inVendorDirectory(t)
	const sign = "sign order.txt --key acme.signer.key "
	one, two := license.MachineCode("one", "acme"), license.MachineCode("two", "acme")
	writeFile(t, "email.txt", one+"\n> "+two)
	run("keygen acme --out next", 0)
	run(sign+"--key next.signer.key --for email.txt --out first.lic", 0, "is for 2 machines")
	run(sign+"--for "+one+" --previous first.lic", 0, "omits "+two, "is not signed with acme+", "no later issue date")
	run(sign+"--previous first.lic", 0, "does not affect it")
	run(sign+"--for "+one[:len(one)-1], 1, "mistyped")
	run(sign+"--for "+license.MachineCode("one", "zeta"), 1, "not made for vendor acme")
	run(sign+"--for machine-request.txt", 1, "no such file")
}
