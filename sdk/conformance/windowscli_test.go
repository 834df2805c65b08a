package conformance_test

import (
	"archive/zip"
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// workstation is a Windows machine on which the release's archive is unpacked.
type workstation struct {
	*machine
	site *securedCluster
}

// newWorkstation also starts a cluster with one seat of cad, and makes the test parallel.
func newWorkstation(t *testing.T) workstation {
	wine.skipUnlessRunnable(t)
	t.Parallel()
	program := releasedWindowsProgram(t)
	w := workstation{&machine{language: wine, cluster: &cluster{t: t}}, startSecuredCluster(t)}
	w.site.license(w.machine, entry("cad", "1", 1, "2099-06-30", "share: none", "borrow: 24h", "profile: lifespan 30m grace 30m"))
	w.folder = install(t, wine)
	must(t, os.WriteFile(filepath.Join(w.folder, "seatkeeper.exe"), program, 0o700))
	w.compileForWindows("cad.exe", windowsPrograms+"/cad.c")
	return w
}

func TestWindowsUserConnectsRunsBorrowsAndReturnsWithTheReleasedProgram(t *testing.T) {
	w := newWorkstation(t)

	// The machine's connection serves a user who has none.
	machineFile := w.connect("ProgramData", w.site.admin("connection-string", "--new-token", "--user", "everyone"), "--machine")
	w.runFor("everyone", "cad.exe")

	// The user's connection takes precedence, and a program with the library uses it too.
	w.connect("users/*/AppData/Roaming", w.site.admin("connection-string", "--new-token", "--user", "ann"))
	w.runFor("ann", "cad")
	must(t, os.Remove(machineFile))
	exampleWorks(w.machine)
	w.awaitFreeSeat()

	// As in cmd.exe, this variable turns off the search in the current directory.
	w.expectExit(127, "command not found", w.seatkeeper([]string{"NoDefaultCurrentDirectoryInExePath=1"}, "run", "cad", "--", "cad.exe"))

	w.checkBatchFileGetsItsArguments()

	w.expectExit(0, "the role client, for user ann", w.seatkeeper(nil, "doctor"))
	offline := []string{unreachableServerEnv(t)}
	w.expectExit(69, "nothing is listening", w.seatkeeper(offline, "doctor"))

	// A borrowed seat works without the cluster, and cannot be returned while a program uses it.
	w.expectExit(0, "borrowed 1 seat", w.seatkeeper(nil, "borrow", "cad", "--for", "8h"))
	borrowed := w.leaseOf("ann")
	cad := w.startHost(w.seatkeeper(offline, "run", "cad", "--", "cad"))
	cad.expectResponse(borrowed + " borrowed")
	w.expectExit(1, "close that program", w.seatkeeper(nil, "return", "cad"))
	w.finish(cad)
	if id := w.leaseOf("ann"); id != borrowed {
		t.Fatalf("the cluster has the lease %s, want the borrowed lease %s", id, borrowed)
	}

	w.expectExit(0, "returned 1 seat", w.seatkeeper(nil, "return", "cad"))
	w.awaitFreeSeat()
	w.expectExit(69, "unreachable", w.seatkeeper(offline, "run", "cad", "--", "cad"))
}

// releasedWindowsProgram returns the content of seatkeeper.exe in the release's archive.
func releasedWindowsProgram(t *testing.T) []byte {
	archives, err := filepath.Glob("../../bin/archives/seatkeeper-*-windows-amd64.zip")
	must(t, err)
	if len(archives) != 1 {
		t.Fatalf("the archives for Windows are %v, want one: run make archive-windows-amd64", archives)
	}
	archive, err := zip.OpenReader(archives[0])
	must(t, err)
	defer archive.Close()
	program, err := fs.ReadFile(archive, strings.TrimSuffix(filepath.Base(archives[0]), ".zip")+"/seatkeeper.exe")
	must(t, err)
	return program
}

func (w workstation) seatkeeper(settings []string, args ...string) *exec.Cmd {
	cmd := w.program("start", settings...)
	cmd.Args = append(append(cmd.Args, "seatkeeper.exe"), args...)
	return cmd
}

// expectExit runs a command, and checks its exit code and a part of its output.
func (w workstation) expectExit(code int, text string, cmd *exec.Cmd) {
	w.t.Helper()
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), text) {
		w.t.Fatalf("seatkeeper %s: want the exit code %d and %q, got %v:\n%s", cmd.Args[2], code, text, err, out)
	}
	w.t.Logf("seatkeeper %s:\n%s", cmd.Args[2], out)
}

// connect saves a connection string, and returns its file, which must be below the given directory of drive C.
func (w workstation) connect(directory, text string, flags ...string) string {
	w.t.Helper()
	w.expectExit(0, "connected to", w.seatkeeper(nil, append([]string{"connect", text}, flags...)...))
	files, err := filepath.Glob(filepath.Join(w.folder, "wine/drive_c", directory, "seatkeeper/connection.txt"))
	must(w.t, err)
	if len(files) != 1 {
		w.t.Fatalf("the connections in %s are %v, want one", directory, files)
	}
	return files[0]
}

// runFor runs a program in the current directory, and checks that it holds a seat of the given user until it exits.
func (w workstation) runFor(user, name string) {
	w.t.Helper()
	cad := w.startHost(w.seatkeeper(nil, "run", "cad", "--", name))
	if got, want := cad.read(), w.leaseOf(user)+" floating"; got != want {
		w.t.Fatalf("%s prints %q, want %q", name, got, want)
	}
	w.finish(cad)
	w.awaitFreeSeat()
}

// checkBatchFileGetsItsArguments passes text that has a meaning in cmd.exe through a launcher script to a program.
// It leaves out percent signs, because Wine's cmd.exe expands them again inside every batch file.
func (w workstation) checkBatchFileGetsItsArguments() {
	w.t.Helper()
	w.compileForWindows("arguments.exe", windowsPrograms+"/arguments.c")
	must(w.t, os.WriteFile(filepath.Join(w.folder, "my launcher.BAT"), []byte("@arguments.exe %*\r\n"), 0o700))
	arguments := []string{`C:\R&D\part.dwg`, "a|b>c", "(1)^2", `C:\My Files\`, "", "--size=3"}
	run := w.seatkeeper(nil, append([]string{"run", "cad", "--", "my launcher"}, arguments...)...)
	w.expectExit(7, "["+strings.Join(arguments, "][")+"]", run)
	must(w.t, os.WriteFile(filepath.Join(w.folder, "reverse.cmd"), []byte("@arguments.exe %3 %2 %1\r\n"), 0o700))
	w.expectExit(7, "[size=3][a;b][rev1,2.dat]", w.seatkeeper(nil, "run", "cad", "--", "reverse", "rev1,2.dat", "a;b", "size=3"))
	w.expectExit(126, "line break", w.seatkeeper(nil, "run", "cad", "--", "my launcher", "a\necho b"))
	w.awaitFreeSeat()
}

// finish lets cad.exe exit, and checks that "seatkeeper run" passes on its exit code.
func (w workstation) finish(cad *driver) {
	w.t.Helper()
	must(w.t, cad.in.Close())
	if err := cad.cmd.Wait(); cad.cmd.ProcessState.ExitCode() != 7 {
		w.t.Fatalf("seatkeeper run: want the exit code 7, got %v", err)
	}
}

func (w workstation) leases() (listed apiResponse) {
	w.t.Helper()
	must(w.t, json.Unmarshal([]byte(w.site.admin("leases", "--json")), &listed))
	return listed
}

// leaseOf returns the id of the cluster's only lease, which must belong to the given user.
func (w workstation) leaseOf(user string) string {
	w.t.Helper()
	leases := w.leases().Leases
	if len(leases) != 1 || leases[0].User != user {
		w.t.Fatalf("the leases are %v, want one of %s", leases, user)
	}
	return leases[0].ID
}

func (w workstation) awaitFreeSeat() {
	w.t.Helper()
	eventually(w.t, "the seat is free", func() bool { return len(w.leases().Leases) == 0 })
}
