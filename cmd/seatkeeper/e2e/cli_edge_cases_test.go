//go:build linux

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

// commandCases are command lines whose meaning is easy to get wrong. They run in order on one cluster. Each pattern must match
// the output, in which the lines from stderr begin with "err: ".
var commandCases = []struct {
	name, script string
	code         int
	patterns     []string
}{
	{"tenant scopes a token", `t=$(seatkeeper token create --role admin --tenant beta); SEATKEEPER_TOKEN=$t seatkeeper snapshot save all.backup`,
		77, []string{"err: created .* for tenant beta", "forbidden"}},
	{"tenant filters tokens", `seatkeeper token list --tenant beta | wc -l`, 0, []string{`^2$`}},
	{"tenant cannot limit a restore", `seatkeeper snapshot restore none.backup --tenant beta --yes`, 2, []string{"does not accept --tenant"}},
	{"tenant conflicts with a policy", `echo 'tenant: default' | seatkeeper policy apply - --tenant beta`, 2, []string{"is for tenant default"}},
	{"tenant conflicts with a license", `seatkeeper license apply "$LICENSE" --replace --tenant beta`, 2, []string{"is for tenant default"}},
	{"tenant conflicts with a session", `seatkeeper renew --state ann --tenant beta`, 0, []string{"err: .*is for tenant default", "^LEASE"}},
	{"same flags for every command", `for command in version members "license keygen other" "snapshot save flags.backup" "tenant show beta" "health --live"; do
		seatkeeper --tenant default --addr "$SEATKEEPER_ADDR" --config "" -o json $command >/dev/null || exit; done`, 0, []string{"err: .*--tenant has no effect"}},

	{"empty selector", `seatkeeper kill --feature cad --user "" --dry-run`, 2, []string{"--user is empty"}},
	{"empty tenant", `seatkeeper kill --feature cad --tenant "" --dry-run`, 2, []string{"--tenant is empty"}},
	{"two names of one flag", `seatkeeper usage --since 1h --from 2h`, 2, []string{"since"}},
	{"empty argument", `seatkeeper checkout mesh --state m >/dev/null; seatkeeper checkin "" --state m`, 2, []string{"argument is empty"}},
	{"empty user is the default", `seatkeeper checkout mesh --user "" --state u >/dev/null; seatkeeper leases --feature mesh -o json | grep -c '"user": ""'`, 1, []string{"^0$"}},
	{"state file is not another file", `echo data >input; seatkeeper run cad --state input -- true; cat input`, 0, []string{"not a valid session state file", "^data$"}},
	{"return selects by user", `export SEATKEEPER_BORROW_FOLDER=$PWD/borrowed; for user in ann bob; do seatkeeper borrow laptop --for 1d --user $user >/dev/null; done
		seatkeeper return --all --user bob >/dev/null; seatkeeper borrow list -o json | grep '"user"' | xargs`, 0, []string{"^user: ann,$"}},
	{"new tenant resembles another", `echo {} | seatkeeper policy apply - --tenant Beta`, 0, []string{`"Beta" is new: did you mean beta\?`}},
	{"repeated selector", `seatkeeper kill --user ann --user bob --dry-run`, 2, []string{"--user was given twice"}},
	{"bulk revocation asks", `echo no | script -qec 'seatkeeper kill --feature cad' /dev/null`, 1, []string{"revokes 3 leases", "nothing was changed"}},
	{"removal of a used license asks", `echo no | script -qec 'seatkeeper license remove sample-1' /dev/null`, 1, []string{"running programs keep their seats above the licensed count", "nothing was changed"}},

	{"piped backup", `seatkeeper snapshot save - | gzip >b.gz; gunzip <b.gz | seatkeeper snapshot inspect - && test ! -e ./-`,
		0, []string{"err: saved -", `^sessions +\d`}},
	{"backup through a link to stdout", `ln -s /dev/stdout link; seatkeeper snapshot save link --force | seatkeeper snapshot inspect - && test -L link`,
		0, []string{`^sessions +\d`}},
	{"certificate on stdin", `SEATKEEPER_CACERT= seatkeeper members --cacert - <"$SEATKEEPER_CACERT"`, 0, []string{"node-3"}},
	{"two inputs on stdin", `seatkeeper license sign - --key - <"$KEY"`, 2, []string{"only once"}},
	{"config on stdin as JSON", `seatkeeper config validate - -o json <"$CONFIG"`, 0, []string{`"valid": true`}},
	{"every table as CSV", `for command in leases "license list" members "token list" status; do seatkeeper $command -o csv || exit; done`,
		0, []string{"^HANDLE,FEATURE,", "^sample-1,", "^node-3,", `^\w+,admin,beta,,`, "^cad,", "err: .*leader"}},
	{"format of a bundle's summary", `seatkeeper -o json debug bundle b.tar.gz --duration 1s && test -s b.tar.gz`, 0, []string{`"file": "b.tar.gz"`}},
	{"health with a connection string", `s=$(seatkeeper connection-string); SEATKEEPER_CACERT= seatkeeper health --addr "$s"`, 0, []string{"^ok$"}},
	{"json alias", `seatkeeper token ls --json`, 0, []string{`"tokens": \[`}},

	{"days", `seatkeeper token create --role viewer --expires-in 90d -o json`, 0, []string{`"expires": "2`}},
	{"heatmap in local time", `TZ=Asia/Tokyo script -qec 'seatkeeper usage --heatmap' /dev/null`, 0, []string{"hours are in Asia/Tokyo"}},
	{"piped heatmap in UTC", `TZ=Asia/Tokyo seatkeeper usage --heatmap`, 0, []string{"hours are in UTC"}},
	{"time as printed", `seatkeeper usage --since "$(date '+%F %T')"`, 0, []string{"^FEATURE"}},

	{"feature in capitals", `seatkeeper leases --feature CAD`, 1, []string{`did you mean cad\?`}},
	{"feature with a version", `seatkeeper leases --feature cad:2026.0`, 1, []string{`did you mean cad\?`}},
	{"misspelled tenant", `seatkeeper leases --tenant defualt`, 1, []string{`did you mean default\?`}},
	{"misspelled checkout", `seatkeeper checkout cad,mseh`, 1, []string{`no_feature: .*did you mean mesh\?`}},
	{"unknown handle", `seatkeeper kill 14`, 1, []string{"no lease matches handle 14; the handles in use include 101"}},
	{"same license again", `seatkeeper license apply "$LICENSE"`, 0, []string{"err: .*already installed", "^sample-1"}},
	{"license dry run", `seatkeeper license apply "$LICENSE" --dry-run`, 0, []string{`\Alicense \S+ of tenant default is already installed; unchanged\n\z`}},
	{"license dry run as CSV", `seatkeeper license apply "$LICENSE" --dry-run -o csv 2>/dev/null`, 0, []string{`\AFEATURE,FROM,[^\n]*\n\z`}},
	{"missing policy is applied again", `seatkeeper policy show | seatkeeper policy apply -`, 0, []string{"policy of tenant default"}},
	{"policy is applied again", `echo 'max: [{feature: cad, user: "007", seats: 1}]' | seatkeeper policy apply - >/dev/null
		for format in table yaml json; do seatkeeper policy show -o $format | seatkeeper policy apply -; done | grep -c 'already up to date'`, 0, []string{"^3$"}},
	{"borrow ls", `seatkeeper borrow ls`, 2, []string{"seatkeeper borrow list"}},
	{"lmstat", `seatkeeper lmstat -a`, 0, []string{"Users of cad"}},
	{"help topic", `seatkeeper help exit-codes | sed -n 1p`, 0, []string{"^Exit codes"}},
	{"unknown help topic", `seatkeeper help exitcodes`, 2, []string{`did you mean exit-codes\?`}},
	{"misspelled flag", `seatkeeper leases --featrue cad`, 2, []string{`did you mean --feature\?`}},
	{"misspelled subcommand", `seatkeeper booking lsit`, 2, []string{`did you mean list\?`}},

	{"table fits a terminal", `script -qec 'stty cols 80; seatkeeper leases' /dev/null | awk '{print} length > 81 {exit 1}'`, 0, []string{"HANDLE.*USER", "-o wide"}},
	{"wide table", `script -qec 'stty cols 80; seatkeeper leases -o wide' /dev/null`, 0, []string{"HANDLE.*CUSTOMER"}},
	{"unreachable server", `seatkeeper token revoke 00 --addr https://$UNUSED_ADDRESS --timeout 6s`, 69, []string{`err: seatkeeper: cannot reach https://127[.\d]+:\d+, retrying`}},

	{"restore from stdin", `gunzip <b.gz | seatkeeper restore - --yes`, 0, []string{"^restored - "}},
}

func TestCLIHandlesEdgeCasesOfFlagsPipesAndTypos(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	if _, err := exec.LookPath("script"); err != nil {
		t.Skip("the terminal cases need script, from util-linux")
	}
	laptop := sampleFeature("laptop", 2, lease.Profiles["default"])
	laptop.Borrow = "168h"
	s := startCluster(t, withFeatures(laptop, sampleFeature("cad", 10, lease.Profiles["default"]), sampleFeature("mesh", 2, lease.Profiles["default"])))
	follower := s.follower(t)
	settings := s.adminEnv(follower)
	settings["LICENSE"], settings["KEY"] = s.Vendor.LicenseFile, s.Vendor.SignerFile
	settings["CONFIG"], settings["UNUSED_ADDRESS"] = follower.Config, unusedAddress(t)
	dir := t.TempDir()
	for _, user := range []string{"ann", "bob", "eve"} {
		runExpecting(t, 0, settings, "checkout", "cad", "--user", user, "--state", filepath.Join(dir, user))
	}
	env := append(dev.WithoutSettings(os.Environ()), "PATH="+filepath.Dir(programUnderTest(t))+":"+os.Getenv("PATH"))
	env = append(env, environment(settings)...)
	for _, c := range commandCases {
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), "bash", "-o", "pipefail", "-c", c.script)
		cmd.Dir, cmd.Env, cmd.Stderr = dir, env, &stderr
		stdout, err := cmd.Output()
		if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
			t.Fatal(err)
		}
		output := string(stdout) + regexp.MustCompile(`(?m)^.`).ReplaceAllString(stderr.String(), "err: $0")
		missing := slices.DeleteFunc(slices.Clone(c.patterns), func(p string) bool { return regexp.MustCompile("(?m)" + p).MatchString(output) })
		if code := cmd.ProcessState.ExitCode(); code != c.code || len(missing) > 0 {
			t.Errorf("%s: exit code %d, want %d; missing %q in:\n%s", c.name, code, c.code, missing, output)
		}
	}
}
