//go:build linux

package deploy_test

import (
	"archive/zip"
	"bytes"
	"debug/buildinfo"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	releaseVersion  = flag.String("release", "", "version of the release in bin/release; make release-check sets it")
	releasePackages = flag.String("release-packages", "", "PACKAGE_VERSION of that release")
	releasePython   = flag.String("release-python", "", "PYTHON_VERSION of that release")
)

const releaseDir = "../bin/release"

func requireRelease(t *testing.T) {
	t.Helper()
	if *releaseVersion == "" {
		t.Skip("needs a release: run make release-check")
	}
}

// releaseFile returns the only file of the release that matches the pattern.
func releaseFile(t *testing.T, pattern string) string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(releaseDir, pattern))
	if err != nil || len(list) != 1 {
		t.Fatalf("the release's files for %s are %v (%v), want one", pattern, list, err)
	}
	return list[0]
}

func output(t *testing.T, dir string, args ...string) []byte {
	t.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// member returns the file of an archive that matches the pattern. For a Linux package, it returns the version field.
func member(t *testing.T, archive, pattern string) []byte {
	t.Helper()
	switch filepath.Ext(archive) {
	case ".deb":
		return output(t, "", "dpkg-deb", "--field", archive, "Version")
	case ".rpm":
		return output(t, "", "rpm", "--query", "--queryformat", "%{VERSION}", "--package", archive)
	case ".tar", ".gz", ".tgz":
		return output(t, "", "tar", "--extract", "--to-stdout", "--wildcards", "--file", archive, pattern)
	}
	files, err := zip.OpenReader(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	names, err := fs.Glob(files, pattern)
	if err != nil || len(names) != 1 {
		t.Fatalf("the files of %s for %s are %v (%v), want one", archive, pattern, names, err)
	}
	content, err := fs.ReadFile(files, names[0])
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestReleaseHasExactlyTheDocumentedFilesWithOneVersion(t *testing.T) {
	requireRelease(t)
	// The values name the file in each archive that states its version.
	versioned := map[string]string{
		"seatkeeper-chart-*.tgz":            "seatkeeper/Chart.yaml",
		"seatkeeper-[0-9]*.tgz":             "package/package.json",
		"seatkeeper-*.jar":                  "META-INF/maven/*/*/pom.properties",
		"seatkeeper-*-java-sources.zip":     "META-INF/maven/*/*/pom.properties",
		"Seatkeeper.*.nupkg":                "Seatkeeper.nuspec",
		"seatkeeper-*-win_amd64.whl":        "*.dist-info/METADATA",
		"libseatkeeper-*-windows-amd64.zip": "*/lib/libseatkeeper.dll",
	}
	for arch, machine := range map[string]string{"amd64": "x86_64", "arm64": "aarch64"} {
		versioned["seatkeeper_*_"+arch+".deb"] = ""
		versioned["seatkeeper-*-1."+machine+".rpm"] = ""
		versioned["seatkeeper-image-*-linux-"+arch+".tar"] = "manifest.json"
		versioned["seatkeeper-*-linux-"+arch+".tar.gz"] = "*/seatkeeper"
		versioned["seatkeeper-*-darwin-"+arch+".tar.gz"] = "*/seatkeeper"
		versioned["seatkeeper-*-windows-"+arch+".zip"] = "*/seatkeeper.exe"
		versioned["libseatkeeper-*-linux-"+arch+".tar.gz"] = "*/lib/libseatkeeper.so.1"
		versioned["seatkeeper-*-manylinux_2_28_"+machine+".whl"] = "*.dist-info/METADATA"
	}
	// Debian and RPM have their own separator before a prerelease.
	version := regexp.MustCompile(strings.Join([]string{
		regexp.QuoteMeta(*releaseVersion),
		strings.Replace(regexp.QuoteMeta(*releasePackages), "-", "[-~]", 1),
		regexp.QuoteMeta(*releasePython),
	}, "|"))
	var want []string
	for pattern, inside := range versioned {
		file := releaseFile(t, pattern)
		want = append(want, filepath.Base(file))
		if !version.MatchString(filepath.Base(file)) || !version.Match(member(t, file, inside)) {
			t.Errorf("the name or the contents of %s lack the version %s", file, *releaseVersion)
		}
	}
	for _, pattern := range []string{"seatkeeper-compose-" + *releaseVersion + ".tar.gz", "seatkeeper-" + *releaseVersion + ".cdx.json", "jna-*.jar", "README.md", "THIRD-PARTY.txt"} {
		want = append(want, filepath.Base(releaseFile(t, pattern)))
	}
	slices.Sort(want)
	checked := strings.Fields(strings.ReplaceAll(string(output(t, releaseDir, "sha256sum", "--check", "SHA256SUMS")), ": OK", ""))
	if all := filesIn(t, releaseDir); !slices.Equal(checked, want) || len(all) != len(want)+1 {
		t.Errorf("the release has\n%v\nand checksums for\n%v\nwant\n%v", all, checked, want)
	}
}

func TestReleaseHasTheNoticesOfLibrariesThatOnlyWindowsNeeds(t *testing.T) {
	requireRelease(t)
	all := output(t, releaseDir, "cat", "THIRD-PARTY.txt")
	for archive, library := range map[string]string{
		"seatkeeper-*-windows-amd64.zip":    "inconshreveable/mousetrap",
		"libseatkeeper-*-windows-amd64.zip": "winpthreads",
	} {
		own := member(t, releaseFile(t, archive), "*/THIRD-PARTY.txt")
		if !strings.Contains(string(own), library) || !strings.Contains(string(all), library) {
			t.Errorf("the notices in %s or those of the release lack %s", archive, library)
		}
	}
}

func TestReleaseArchivesOfTheCommandHaveTheChangelog(t *testing.T) {
	requireRelease(t)
	for _, archive := range []string{"-linux-amd64.tar.gz", "-windows-amd64.zip"} {
		text := member(t, releaseFile(t, "seatkeeper-"+*releaseVersion+archive), "*/manual/CHANGELOG.md")
		if !strings.HasPrefix(string(text), "# Changelog") {
			t.Errorf("the changelog in the archive *%s begins with %.40q", archive, text)
		}
	}
}

func TestReleaseHasABillOfMaterialsForTheCommandAndTheSDKs(t *testing.T) {
	requireRelease(t)
	var bill struct {
		BOMFormat  string
		Components []struct{ Name, Version string }
	}
	if err := json.Unmarshal(output(t, "", "cat", releaseFile(t, "*.cdx.json")), &bill); err != nil || bill.BOMFormat != "CycloneDX" {
		t.Fatalf("the format is %q (%v)", bill.BOMFormat, err)
	}
	versions := map[string][]string{}
	for _, c := range bill.Components {
		versions[c.Name] = append(versions[c.Name], c.Version)
	}
	want := func(name, version string) {
		t.Helper()
		if !slices.Contains(versions[name], version) {
			t.Errorf("the bill of materials lacks %s %s", name, version)
		}
	}

	for archive, program := range map[string]string{
		"seatkeeper-*-linux-amd64.tar.gz":        "*/seatkeeper",
		"seatkeeper-*-windows-amd64.zip":         "*/seatkeeper.exe",
		"seatkeeper-*-manylinux_2_28_x86_64.whl": "seatkeeper/libseatkeeper.so",
		"seatkeeper-[0-9]*.tgz":                  "package/native/win32-x64/seatkeeper.node",
	} {
		build, err := buildinfo.Read(bytes.NewReader(member(t, releaseFile(t, archive), program)))
		if err != nil {
			t.Fatalf("%s: %v", archive, err)
		}
		want("stdlib", build.GoVersion)
		for _, module := range build.Deps {
			if module.Version != "(devel)" { // Seatkeeper itself
				want(module.Path, module.Version)
			}
		}
	}
	want("jna", strings.TrimSuffix(strings.TrimPrefix(filepath.Base(releaseFile(t, "jna-*.jar")), "jna-"), ".jar"))
	if v := versions["mingw-w64"]; len(v) != 1 || !regexp.MustCompile(`^\d+\.\d+\.\d+$`).MatchString(v[0]) {
		t.Errorf("the versions of the C runtime for Windows are %q", v)
	}
}

const releaseOrder = `seatkeeper-license/1
license: L-1
vendor: acme
tenant: default
cluster: any
issued: 2020-01-01

feature: cad
version: 1.0
count: 2
expiry: never
serial: L-1-1
`

// The program prints the leases while it holds its seat.
const releaseProgram = `import subprocess, seatkeeper
with seatkeeper.checkout("cad") as seat:
    assert seat.valid
    subprocess.run(["seatkeeper", "leases"], check=True)
`

// This test follows the install page on three minimal Debian systems. A fourth one is a workstation, which has only the
// command's archive and the Python package.
func TestReleaseGivesAClusterFromWhichAPythonProgramTakesASeat(t *testing.T) {
	requireRelease(t)
	first := newMachine(t)
	command := "seatkeeper init"
	for i, m := range []*machine{first, newMachine(t), newMachine(t)} {
		m.run("sh", "-c", "! command -v go")
		m.install(releaseFile(t, "seatkeeper_*_"+runtime.GOARCH+".deb"))
		// The systems share one network and one host name, and do not run systemd.
		printed := m.run("sh", "-c", fmt.Sprintf("%s --name node-%d --advertise 127.0.0.1 --port %d", command, i+1, threeFreePorts(t)))
		if m == first {
			command = regexp.MustCompile(`seatkeeper join skj_\S+`).FindString(printed)
		}
		m.startService()
	}
	first.waitForVoters(3)
	first.run("sh", "-c", `printf %s "$1" > order.txt && seatkeeper license keygen acme &&
		seatkeeper license sign order.txt --key acme.signer.key --out floating.lic &&
		seatkeeper license apply floating.lic --trust acme.verifier.key`, "sh", releaseOrder)
	connection := regexp.MustCompile(`skc_\S+`).FindString(first.run("seatkeeper", "connection-string", "--new-token", "--user", "ann"))

	workstation := newMachine(t)
	if err := os.Mkdir(workstation.path("release"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, pattern := range []string{"seatkeeper-*-linux-" + runtime.GOARCH + ".tar.gz", "*_x86_64.whl", "*_aarch64.whl", "*_amd64.whl"} {
		output(t, "", "cp", releaseFile(t, pattern), workstation.path("release"))
	}
	workstation.run("sh", "-c", "useradd --create-home ann && tar -C /tmp -xf /release/*.tar.gz && cp /tmp/seatkeeper-*/seatkeeper /usr/bin")
	leases := workstation.as("ann", "sh", "-ec", `export HOME=/home/ann; cd
		seatkeeper connect "$1" >/dev/null
		python3 -m venv venv
		venv/bin/pip install --quiet --no-index --find-links /release seatkeeper
		venv/bin/python -c "$2"`, "sh", connection, releaseProgram)
	if !regexp.MustCompile(`(?m)^.*\bcad\b.*\bann\b`).MatchString(leases) {
		t.Errorf("the leases do not include the program's seat:\n%s", leases)
	}
}

func (m *machine) waitForVoters(n int) {
	m.t.Helper()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(installTimeout); ; <-tick.C {
		status, _ := m.command("root", "seatkeeper", "status", "-o", "json").CombinedOutput()
		if len(regexp.MustCompile(`"role": *"(leader|follower)"`).FindAll(status, -1)) == n {
			return
		}
		if time.Now().After(deadline) {
			m.t.Fatalf("the cluster does not get %d voters:\n%s", n, status)
		}
	}
}
