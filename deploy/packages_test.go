package deploy_test

import (
	"archive/tar"
	"bytes"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// unpackDeb extracts the amd64 Debian package into a temporary directory, and returns that directory.
func unpackDeb(t *testing.T) string {
	t.Helper()
	list, err := filepath.Glob("../bin/packages/seatkeeper_*_amd64.deb")
	if err != nil || len(list) != 1 {
		t.Skip("no package has been built: run make packages")
	}
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip("dpkg-deb is missing: apt-get install dpkg")
	}
	root := t.TempDir()
	if out, err := exec.Command("dpkg-deb", "-R", list[0], root).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return root
}

func TestDebianPackageContainsTheDocumentedFiles(t *testing.T) {
	root := unpackDeb(t)
	for _, name := range []string{
		"usr/bin/seatkeeper", "usr/lib/systemd/system/seatkeeper.service", "usr/lib/sysusers.d/seatkeeper.conf", "etc/seatkeeper",
		"usr/share/bash-completion/completions/seatkeeper", "usr/share/zsh/vendor-completions/_seatkeeper", "usr/share/fish/vendor_completions.d/seatkeeper.fish",
		"usr/share/man/man1/seatkeeper.1.gz", "usr/share/man/man1/seatkeeper-server.1.gz", "usr/share/doc/seatkeeper/CHANGELOG.md",
		"DEBIAN/preinst", "DEBIAN/postinst", "DEBIAN/prerm", "DEBIAN/postrm",
	} {
		info, err := os.Lstat(filepath.Join(root, name))
		if err != nil {
			t.Error(err)
			continue
		}
		if info.Mode().IsRegular() && info.Size() == 0 {
			t.Errorf("%s is empty", name)
		}
	}
	for _, link := range []string{"lmutil", "lmstat", "lmborrow", "lmcksum", "lmdiag", "lmdown", "lmhostid", "lmremove", "lmreread", "lmver"} {
		to, err := os.Readlink(filepath.Join(root, "usr/lib/seatkeeper/bin", link))
		if err != nil || to != "/usr/bin/seatkeeper" {
			t.Errorf("%s links to %q (%v)", link, to, err)
		}
	}
	unit, err := os.ReadFile(filepath.Join(root, "usr/lib/systemd/system/seatkeeper.service"))
	if err != nil {
		t.Fatal(err)
	}
	_, start, _ := strings.Cut(string(unit), "ExecStart=")
	program, _, _ := strings.Cut(start, " ")
	out, err := exec.Command(filepath.Join(root, program), "version").CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), "seatkeeper ") {
		t.Errorf("the unit's program says %q (%v)", out, err)
	}
	if day, err := exec.Command("./version.sh", "date").Output(); err != nil || !bytes.Contains(out, bytes.TrimSpace(day)) {
		t.Errorf("the program says %q, without the commit's date %q (%v)", out, day, err)
	}
	for _, script := range []string{"preinst", "postinst", "prerm", "postrm"} {
		if out, err := exec.Command("sh", "-n", filepath.Join(root, "DEBIAN", script)).CombinedOutput(); err != nil {
			t.Errorf("%s: %v %s", script, err, out)
		}
	}
}

func TestPackagesHoldTheLicenseOfEveryModuleInTheProgram(t *testing.T) {
	root := unpackDeb(t)
	texts, err := os.ReadFile(filepath.Join(root, "usr/share/doc/seatkeeper/copyright"))
	program, infoErr := buildinfo.ReadFile(filepath.Join(root, "usr/bin/seatkeeper"))
	if err := errors.Join(err, infoErr); err != nil || len(program.Deps) == 0 {
		t.Fatal("no texts, or no modules: ", err)
	}
	for _, m := range program.Deps {
		if !bytes.Contains(texts, fmt.Appendf(nil, "= %s@%s: ", m.Path, m.Version)) {
			t.Errorf("%s is missing", m.Path)
		}
	}
}

// packagedFile describes one file in a package.
type packagedFile struct {
	mode  string // in octal, such as "0755"
	owner string
	link  string
	date  int64
}

// readDeb returns the files in a Debian package by path. The paths of directories end in a slash.
func readDeb(t *testing.T, file string) map[string]packagedFile {
	t.Helper()
	out, err := exec.Command("dpkg-deb", "--fsys-tarfile", file).Output()
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]packagedFile{}
	for r := tar.NewReader(bytes.NewReader(out)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		name := strings.Trim(strings.TrimPrefix(h.Name, "."), "/")
		owner := fmt.Sprintf("%s:%s", h.Uname, h.Gname)
		if h.Uid != 0 || h.Gid != 0 {
			owner = fmt.Sprintf("%d:%d", h.Uid, h.Gid)
		}
		files[name] = packagedFile{fmt.Sprintf("%04o", h.Mode&0o7777), owner, h.Linkname, h.ModTime.Unix()}
		if h.Typeflag == tar.TypeDir {
			files[name+"/"] = files[name]
			delete(files, name)
		}
	}
}

// readRPM returns the files in an RPM package by path, in the same form as readDeb.
func readRPM(t *testing.T, file string) map[string]packagedFile {
	t.Helper()
	out, err := exec.Command("rpm", "-qp", "--queryformat", `[%{FILENAMES}\t%{FILEMODES:octal}\t%{FILEUSERNAME}:%{FILEGROUPNAME}\t%{FILELINKTOS}\t%{FILEMTIMES}\n]`, file).Output()
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]packagedFile{}
	for line := range strings.Lines(string(out)) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		mode, err := strconv.ParseInt(f[1], 8, 32)
		date, dateErr := strconv.ParseInt(f[4], 10, 64)
		if err := errors.Join(err, dateErr); err != nil {
			t.Fatal(err)
		}
		name := strings.TrimPrefix(f[0], "/")
		if mode&0o170000 == 0o040000 {
			name += "/"
		}
		files[name] = packagedFile{fmt.Sprintf("%04o", mode&0o7777), f[2], f[3], date}
	}
	return files
}

// inPackages are the files that every package contains besides the manual and the man pages, with their
// modes. Symbolic links have no mode.
var inPackages = map[string]string{
	"usr/bin/seatkeeper": "0755", "usr/lib/seatkeeper/bin/lmutil": "", "usr/lib/seatkeeper/bin/lmstat": "",
	"usr/lib/seatkeeper/bin/lmborrow": "", "usr/lib/seatkeeper/bin/lmcksum": "", "usr/lib/seatkeeper/bin/lmdiag": "", "usr/lib/seatkeeper/bin/lmdown": "",
	"usr/lib/seatkeeper/bin/lmhostid": "", "usr/lib/seatkeeper/bin/lmremove": "", "usr/lib/seatkeeper/bin/lmreread": "", "usr/lib/seatkeeper/bin/lmver": "",
	"usr/lib/systemd/system/seatkeeper.service": "0644", "usr/lib/systemd/system/seatkeeper-agent.service": "0644",
	"usr/lib/systemd/user/seatkeeper-agent.service": "0644", "usr/lib/sysusers.d/seatkeeper.conf": "0644", "usr/lib/systemd/system/seatkeeper-mirror@.service": "0644",
	"usr/share/bash-completion/completions/seatkeeper": "0644", "usr/share/fish/vendor_completions.d/seatkeeper.fish": "0644",
	"usr/share/doc/seatkeeper/copyright":    "0644",
	"usr/share/doc/seatkeeper/grafana.json": "0644", "usr/share/doc/seatkeeper/prometheus-rules.yml": "0644",
	"usr/share/doc/seatkeeper/examples/client.sh": "0755", "usr/share/doc/seatkeeper/examples/client.py": "0755",
	"usr/share/doc/seatkeeper/examples/sidecar.yaml":    "0644",
	"usr/share/doc/seatkeeper/examples/logrotate.conf":  "0644",
	"usr/share/seatkeeper/jobs.sh":                      "0644",
	"usr/lib/systemd/system/seatkeeper-extend@.service": "0644", "usr/lib/systemd/system/seatkeeper-extend@.timer": "0644",
	"usr/lib/systemd/system/seatkeeper-slurm-sync.service": "0644", "usr/lib/systemd/system/seatkeeper-slurm-sync.timer": "0644",
}

// The packages for every architecture must contain exactly the expected files, including a man page for every command.
// All files must have the expected modes and owners, and share one timestamp.
func TestPackagesHoldExactlyTheExpectedFiles(t *testing.T) {
	list, err := filepath.Glob("../bin/packages/*.[dr][ep][bm]")
	if err != nil || len(list) == 0 {
		t.Skip("no package has been built: run make packages")
	}
	// The test of the release checks that it has both architectures.
	if debs, _ := filepath.Glob("../bin/packages/*.deb"); len(list) != 2*len(debs) {
		t.Errorf("packages are %v, want a deb and an rpm for each architecture", list)
	}
	pages := manPageNames(t, unpackDeb(t))
	for _, file := range list {
		read, tool, zsh := readDeb, "dpkg-deb", "usr/share/zsh/vendor-completions/_seatkeeper"
		if strings.HasSuffix(file, ".rpm") {
			read, tool, zsh = readRPM, "rpm", "usr/share/zsh/site-functions/_seatkeeper"
		}
		t.Run(filepath.Base(file), func(t *testing.T) {
			if _, err := exec.LookPath(tool); err != nil {
				t.Skipf("%s is missing", tool)
			}
			want := maps.Clone(inPackages)
			want[zsh], want["etc/seatkeeper/"] = "0644", "0750"
			for _, page := range pages {
				want["usr/share/man/man1/"+page+".gz"] = "0644"
			}
			for _, name := range filesIn(t, stageManual(t, "../docs")) {
				want[manualDir+"/"+name] = "0644"
			}
			for _, name := range filesIn(t, "load-balancers") {
				want[manualDir+"/examples/load-balancers/"+name] = "0644"
			}
			for folder, mode := range map[string]string{"slurm": "0755", "pbs": "0755", "lsf": "0755", "gridengine": "0755", "mirror": "0755", "ci": "0644"} {
				files, _ := filepath.Glob("examples/" + folder + "/*")
				for _, name := range files {
					want["usr/share/seatkeeper/"+folder+"/"+filepath.Base(name)] = mode
				}
			}
			checkPackageFiles(t, read(t, file), want)
		})
	}
}

// checkPackageFiles checks that a package contains exactly the wanted files, with the wanted modes. Other directories
// are allowed if they have the mode 0755.
func checkPackageFiles(t *testing.T, files map[string]packagedFile, want map[string]string) {
	t.Helper()
	date := files["usr/bin/seatkeeper"].date
	for name, mode := range want {
		got, ok := files[name]
		link := ""
		if strings.Contains(name, "seatkeeper/bin/lm") {
			link = "/usr/bin/seatkeeper"
		}
		if !ok {
			t.Errorf("%s is missing", name)
		} else if got.link != link {
			t.Errorf("%s links to %q, want %q", name, got.link, link)
		} else if link == "" && got.mode != mode {
			t.Errorf("%s has mode %s, want %s", name, got.mode, mode)
		}
	}
	for name, got := range files {
		if _, ok := want[name]; !ok && !strings.HasSuffix(name, "/") {
			t.Errorf("%s should not be there", name)
		} else if !ok && got.mode != "0755" {
			t.Errorf("%s has mode %s, want 0755", name, got.mode)
		}
		owner := "root:root"
		if name == "etc/seatkeeper/" {
			owner = "root:seatkeeper" // "rpm --restore" would otherwise lock the service out
		}
		if got.owner != owner {
			t.Errorf("%s belongs to %s, want %s", name, got.owner, owner)
		}
		if got.date != date {
			t.Errorf("%s has the timestamp %d, want %d: the build is not reproducible", name, got.date, date)
		}
	}
}

// manPageNames returns the names of the man pages that the packaged program generates.
func manPageNames(t *testing.T, root string) (names []string) {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command(filepath.Join(root, "usr/bin/seatkeeper"), "man", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) < 50 {
		t.Fatalf("%d pages (%v)", len(entries), err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}
