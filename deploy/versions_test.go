//go:build linux

package deploy_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
)

var versionsPython = flag.String("python", "", "a Python that has the module packaging; make test-versions sets it")

// buildFiles are the files that make needs to derive a version.
var buildFiles = []string{".gitattributes", "Makefile", "go.mod", "deploy/release.mk", "deploy/version.sh", "jepsen/jepsen.mk", "sdk/sdk.mk", "sdk/c/library.mk"}

// source is a temporary directory with the project's build files.
type source struct {
	t   *testing.T
	dir string
}

// build holds the values that the Makefile derives.
type build struct{ name, packages, clients, python, windows, date string }

// hashNamedBuild returns the values of a build from the time when versions had a hash and no counter.
func hashNamedBuild(hash string) build {
	return build{name: hash, packages: "0.0.0-git." + hash, clients: "0.0.0-g" + hash, python: "0.0.0+g" + strings.ReplaceAll(hash, "-", ".")}
}

func newRepository(t *testing.T) source {
	t.Helper()
	s := source{t, t.TempDir()}
	s.run("git", "init", "--quiet", "--initial-branch=main")
	s.addBuildFiles()
	return s
}

func (s source) addBuildFiles() {
	s.t.Helper()
	output(s.t, "..", slices.Concat([]string{"cp", "--parents"}, buildFiles, []string{s.dir})...)
	s.run("git", "add", ".")
}

// command returns a command that inherits no settings from the user's Git or from the make that runs the test.
func (s source) command(args ...string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = s.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME"), "TZ=Pacific/Auckland", "GOTOOLCHAIN=local", "GIT_CONFIG_GLOBAL=/dev/null",
		"GIT_AUTHOR_NAME=test", "GIT_COMMITTER_NAME=test", "EMAIL=test@example.com"}
	return cmd
}

func (s source) run(args ...string) string {
	s.t.Helper()
	cmd := s.command(args...)
	cmd.Stderr = s.t.Output()
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

func (s source) commit(utc string) {
	s.t.Helper()
	s.run("env", "GIT_COMMITTER_DATE="+utc+" +0000", "git", "commit", "--quiet", "--all", "--allow-empty", "--message", "Change")
}

func (s source) edit() {
	s.t.Helper()
	s.run("sh", "-c", "echo >> Makefile")
}

const printVersions = `--eval=versions: ; @echo '$(VERSION)|$(PACKAGE_VERSION)|$(CLIENT_VERSION)|$(PYTHON_VERSION)|$(VERSION_NUMBERS)|$(COMMIT_DATE)'`

func (s source) build(variables ...string) build {
	s.t.Helper()
	v := strings.Split(s.run(append([]string{"make", printVersions, "versions"}, variables...)...), "|")
	return build{v[0], v[1], v[2], v[3], v[4], v[5]}
}

func (s source) shallowClone() source {
	s.t.Helper()
	clone := source{s.t, s.t.TempDir()}
	s.run("git", "clone", "--quiet", "--depth=1", "file://"+s.dir, clone.dir)
	return clone
}

// archive unpacks the last commit inside the repository of another project, whose tag must not count.
func (s source) archive() source {
	s.t.Helper()
	other := newRepository(s.t)
	other.commit("2020-01-01 00:00:00")
	other.run("git", "tag", "v77.0.0")

	s.run("sh", "-c", `git archive --prefix=seatkeeper/ HEAD | tar -x --touch -C "$1"`, "sh", other.dir)
	return source{s.t, filepath.Join(other.dir, "seatkeeper")}
}

// buildsInOrder returns the builds of a project's life, from the oldest to the newest.
func buildsInOrder(t *testing.T) (builds []build) {
	t.Helper()
	s := newRepository(t)
	add := func(from source) { builds = append(builds, from.build()) }
	commit := func(utc string) { s.commit(utc); add(s) }
	tag := func(name string) { s.run("git", "tag", name); add(s) }
	edit := func() { s.edit(); add(s) }
	const later = "2041-01-01 12:00:00"

	commit("2027-01-08 23:59:58")
	edit()
	for range 4 { // as after a rebase
		commit("2027-01-08 23:59:58")
	}
	commit("2026-06-01 12:00:00") // a wrong clock
	commit("2027-01-09 09:59:59")
	s.commit("2027-01-09 10:00:00")
	add(s.shallowClone())
	s.commit("2027-01-10 08:00:00")
	add(s.archive())
	s.run("git", "tag", "nightly")
	commit("2040-01-01 00:00:00")

	tag("v0.0.1")
	s.run("git", "branch", "fixes")
	commit(later)
	tag("v1.2.3")
	edit()
	for range 8 {
		s.commit(later)
	}
	commit(later)
	commit(later)
	s.commit(later)
	add(s.archive())

	for _, candidate := range []string{"alpha.1", "beta.1", "rc.1", "rc.9"} {
		tag("v1.2.4-" + candidate)
		edit()
		commit(later)
	}
	tag("v1.2.4-rc.10")
	tag("v1.2.4")
	commit(later)

	s.run("git", "switch", "--quiet", "fixes")
	for range 30 {
		s.commit("2042-01-01 12:00:00")
	}
	s.run("git", "tag", "v0.0.2")
	s.run("git", "switch", "--quiet", "main")
	s.run("git", "merge", "--quiet", "--no-edit", "fixes")
	add(s)

	return append(builds, s.build("VERSION=v1.10.0-rc1"), s.build("VERSION=v1.10.0"))
}

// packagedVersion returns the version that nfpm, with the project's settings, writes into a package of the given kind.
func packagedVersion(t *testing.T, kind string, b build) string {
	t.Helper()
	settings := regexp.MustCompile(`(?m)^(name|maintainer|version\w*|epoch|release|prerelease):.*$`).FindAllString(string(output(t, "", "cat", "nfpm.yaml")), -1)
	dir := t.TempDir()
	config, file := filepath.Join(dir, "nfpm.yaml"), filepath.Join(dir, "package."+kind)
	if err := os.WriteFile(config, []byte("arch: all\n"+strings.Join(settings, "\n")), 0o644); err != nil {
		t.Fatal(err)
	}

	output(t, "", "env", "VERSION="+b.packages, "../bin/tools/nfpm", "package", "--config", config, "--target", file)
	return strings.TrimSpace(string(member(t, file, "")))
}

// Each script takes pairs of versions as its arguments, and prints a line for each pair: "true" if the first is lower.
const (
	compareWithDpkg = `while [ $# -gt 0 ]; do dpkg --compare-versions "$1" lt "$2" && echo true || echo false; shift 2; done`
	compareWithRPM  = `while [ $# -gt 0 ]; do rpm --eval "%{lua: print(rpm.vercmp('$1-1', '$2-1') < 0)}"; shift 2; done`
	compareWithPip  = `import sys
from packaging.version import Version
for a, b in zip(sys.argv[1::2], sys.argv[2::2]):
    print(str(Version(a) < Version(b) and str(Version(b)) == b).lower())`
	compareWithNpm = `node -e '
const [npm, ...v] = process.argv.slice(1), semver = require("module").createRequire(npm)("semver");
for (let i = 0; i < v.length; i += 2) console.log(String(semver.lt(v[i], v[i + 1])));' "$(realpath "$(command -v npm)")" "$@"`
	// The class also compares the second version of each pair with the first of the next.
	compareWithMaven = `home=$(mvn --batch-mode --version | sed -n 's/^Maven home: //p')
java -cp "$home/lib/*" org.apache.maven.artifact.versioning.ComparableVersion "$@" |
  awk '/^ / && ++n % 2 { print ($2 == "<" ? "true" : "false") }'`
)

func TestVersionOfALaterBuildIsHigherInEveryFormat(t *testing.T) {
	if *versionsPython == "" {
		t.Skip("needs the package managers: run make test-versions")
	}
	var old []build
	for _, hash := range []string{"f9a868b5", "00000000", "99999999", "ffffffff", "f9a868b5-dirty", "devel"} {
		old = append(old, hashNamedBuild(hash))
	}
	builds := append(old, buildsInOrder(t)...)
	for _, b := range builds {
		t.Logf("%+v", b)
	}

	clients := func(_ *testing.T, b build) string { return b.clients }
	for name, format := range map[string]struct {
		version func(*testing.T, build) string
		compare []string
	}{
		"dpkg":  {func(t *testing.T, b build) string { return packagedVersion(t, "deb", b) }, []string{"sh", "-ec", compareWithDpkg, "sh"}},
		"rpm":   {func(t *testing.T, b build) string { return packagedVersion(t, "rpm", b) }, []string{"sh", "-ec", compareWithRPM, "sh"}},
		"pip":   {func(_ *testing.T, b build) string { return b.python }, []string{*versionsPython, "-c", compareWithPip}},
		"npm":   {clients, []string{"sh", "-ec", compareWithNpm, "sh"}},
		"Maven": {clients, []string{"sh", "-ec", compareWithMaven, "sh"}},
	} {
		t.Run(name, func(t *testing.T) {
			var versions, pairs []string
			for i, b := range builds {
				version := format.version(t, b)
				if i >= len(old) {
					for _, earlier := range versions {
						pairs = append(pairs, earlier, version)
					}
				}
				versions = append(versions, version)
			}

			results := strings.Fields(string(output(t, "", append(format.compare, pairs...)...)))
			if len(results) != len(pairs)/2 {
				t.Fatalf("got %d results for %d pairs", len(results), len(pairs)/2)
			}
			for i, lower := range results {
				if lower != "true" {
					t.Errorf("%s is not an upgrade from %s", pairs[2*i+1], pairs[2*i])
				}
			}
		})
	}
}

func TestVersionOfAReleaseIsItsTagInEveryKindOfSource(t *testing.T) {
	s := newRepository(t)
	s.commit("2027-01-08 17:39:28")
	want := build{"v1.2.3", "1.2.3", "1.2.3", "1.2.3", "1,2,3,1", "2027-01-08"}
	if got := s.build("VERSION=v1.2.3"); got != want {
		t.Errorf("with VERSION: got %+v, want %+v", got, want)
	}

	s.run("git", "tag", "v1.2.3")
	s.run("git", "tag", "v1")
	if got := s.build(); got != want {
		t.Errorf("beside the tag v1: got %+v, want %+v", got, want)
	}
	s.run("git", "tag", "--delete", "v1")

	for kind, from := range map[string]source{"clone": s, "shallow clone": s.shallowClone(), "archive": s.archive()} {
		if got := from.build(); got != want {
			t.Errorf("%s: got %+v, want %+v", kind, got, want)
		}
	}
}

func TestVersionWithoutATagHasTheTimeAndHashInEveryKindOfSource(t *testing.T) {
	s := newRepository(t)
	s.commit("2027-01-07 12:00:00")
	s.commit("2027-01-08 17:39:28")
	hash := s.run("git", "rev-parse", "HEAD")[:8]
	semantic := "0.0.1-alpha.0.20270108.173928.g" + hash
	want := build{hash, semantic, semantic, "0.0.0.post20270108173928+g" + hash, "0,0,1,0", "2027-01-08"}

	for kind, from := range map[string]source{"clone": s, "shallow clone": s.shallowClone(), "archive": s.archive()} {
		if got := from.build(); got != want {
			t.Errorf("%s: got %+v, want %+v", kind, got, want)
		}
	}
}

func TestVersionOfACopyWithoutGitHasNoDate(t *testing.T) {
	s := newRepository(t)
	s.run("rm", "-rf", ".git")

	want := build{"devel", "0.0.1-alpha.0.0.devel", "0.0.1-alpha.0.0.devel", "0.0.0.post0+devel", "0,0,1,0", ""}
	if got := s.build(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestVersionThatCannotBeOrderedIsRefusedOnlyForPackages(t *testing.T) {
	s := newRepository(t)
	for _, name := range []string{"", "next", "v1.2", "v1.02.3", "v1.2.3-acme", "v1.2.3-alpha.0", "v1.2.70000"} {
		out, err := s.command("make", printVersions, "versions", "VERSION="+name).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "set VERSION to one like v1.2.3") {
			t.Errorf("VERSION=%s: %v\n%s", name, err, out)
		}
	}

	s.commit("2027-01-08 17:39:28")
	s.run("git", "tag", "v1.2.3")
	s.commit("2027-01-09 17:39:28")
	s.run("git", "tag", "v1.3.0-acme.1")
	if out, err := s.command("make", printVersions, "versions").CombinedOutput(); err == nil || !strings.Contains(string(out), `"v1.3.0-acme.1"`) {
		t.Errorf("with a tag of another form: %v\n%s", err, out)
	}

	if commands := s.run("make", "--dry-run", "build", "VERSION=next"); !strings.Contains(commands, "main.version=next") {
		t.Errorf("make build runs %s", commands)
	}
}

func TestAptUpgradesThePackageOfAnEarlierBuildAndThenToTheNextCommit(t *testing.T) {
	m := newMachine(t)
	deb := findPackage(t, "seatkeeper_*_"+runtime.GOARCH+".deb")

	next := source{t, t.TempDir()}
	output(t, "", "git", "clone", "--quiet", "..", next.dir)
	if name := os.Getenv("VERSION"); name != "" {
		next.run("git", "tag", "--force", name)
	}
	next.addBuildFiles()
	next.commit(next.run("git", "log", "-1", "--format=@%ct"))

	for _, file := range []string{
		withVersion(t, deb, packagedVersion(t, "deb", hashNamedBuild("f9a868b5"))),
		deb,
		withVersion(t, deb, packagedVersion(t, "deb", next.build())),
	} {
		output(t, "", "cp", file, m.path("tmp/seatkeeper.deb"))
		t.Log(m.run("apt-get", "install", "-y", "/tmp/seatkeeper.deb"))

		want := string(member(t, file, ""))
		if got := fmt.Sprintln(m.run("dpkg-query", "-W", "-f", "${Version}", "seatkeeper")); got != want {
			t.Fatalf("version %q is installed, want %q", got, want)
		}
		m.checkInstalled(t)
	}
}
