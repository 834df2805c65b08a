package conformance_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

func TestWindowsBorrowedSeatSurvivesAProcessThatHoldsItsFileOpen(t *testing.T) {
	w := newWorkstation(t)
	w.compileForWindows("scanner.exe", windowsPrograms+"/scanner.c")
	w.connect("users/*/AppData/Roaming", w.site.admin("connection-string", "--new-token", "--user", "ann"))

	w.subtest("a start, a renewal and a return succeed", func(*machine) {
		scanner := w.borrowAndScan(8 * time.Hour)
		time.Sleep(1100 * time.Millisecond) // a start rewrites the file only if the recorded time is more than a second old
		scanner.expect("scan", "open")
		w.expectExit(7, " borrowed", w.seatkeeper([]string{unreachableServerEnv(t)}, "run", "cad", "--", "cad"))
		scanner.expectResponse("closed")

		scanner.expect("scan", "open")
		w.expectExit(0, "borrowed cad until", w.seatkeeper(nil, "borrow", "renew", "cad"))
		scanner.expectResponse("closed")

		scanner.expect("scan", "open")
		w.expectExit(0, "returned 1 seat", w.seatkeeper(nil, "return", "cad"))
		scanner.expectResponse("closed")
		scanner.exit()
		w.awaitFreeSeat()
	})

	// The program renews the seat within the first borrow period, and reloads the file at its end. Both replace the file.
	w.subtest("a running program keeps its seat", func(*machine) {
		const period = 30 * time.Second
		scanner := w.borrowAndScan(period)
		end := time.Now().Add(period)
		cad := w.startHost(w.seatkeeper(nil, "run", "cad", "--on-lost", "term", "--", "cad"))
		cad.expectResponse(w.leaseOf("ann") + " borrowed")
		for time.Since(end) < time.Second {
			scanner.expect("scan", "open")
			scanner.expectResponse("closed")
		}
		scanner.exit()
		w.finish(cad)
	})
}

// borrowAndScan borrows a seat, and starts scanner.exe for its file.
func (w workstation) borrowAndScan(period time.Duration) *driver {
	w.t.Helper()
	w.expectExit(0, "borrowed 1 seat", w.seatkeeper(nil, "borrow", "cad", "--for", period.String()))
	files, err := filepath.Glob(filepath.Join(w.folder, "wine/drive_c/users/*/AppData/Roaming/seatkeeper/borrowed/*.seat.json"))
	must(w.t, err)
	if len(files) != 1 {
		w.t.Fatalf("the borrowed seats are %v, want one", files)
	}
	file, err := filepath.Rel(w.folder, files[0])
	must(w.t, err)
	scanner := w.program("start")
	scanner.Args = append(scanner.Args, "scanner.exe", file)
	return w.startHost(scanner)
}

func TestWindowsFileOperationsAreRetried(t *testing.T) {
	wine.skipUnlessRunnable(t)
	t.Parallel()
	m := &machine{language: wine, cluster: &cluster{t: t}, folder: install(t, wine)}
	build := exec.Command("go", "test", "-c", "-o", filepath.Join(m.folder, "disk.exe"), "../../rpc/client/internal/disk")
	build.Env = append(os.Environ(), "GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go test -c: %v\n%s", err, out)
	}
	t.Log(m.run("start", "disk.exe", "-test.v"))
}

// Wine stores no access lists, but turns the rights of everyone into those of other Unix users.
func TestWindowsMachineConnectionCanBeWrittenOnlyByAdministrators(t *testing.T) {
	w := newWorkstation(t)
	w.compileForWindows("unelevated.exe", windowsPrograms+"/unelevated.c")
	text := w.site.admin("connection-string", "--new-token")
	dir := filepath.Join(w.folder, "wine/drive_c/ProgramData/seatkeeper")

	w.subtest("the command needs elevation", func(m *machine) {
		connect := w.program("start")
		connect.Args = append(connect.Args, "unelevated.exe", "seatkeeper.exe connect --machine --vendor acme "+text)
		w.expectExit(1, "as an administrator", connect)
		if _, err := os.Stat(dir); err == nil {
			m.t.Errorf("%s was created", dir)
		}
	})
	w.subtest("other users lose the right to add files", func(m *machine) {
		must(m.t, os.MkdirAll(dir, 0o777))
		must(m.t, os.Chmod(dir, 0o777))
		w.connect("ProgramData", text, "--machine")
		info, err := os.Stat(dir)
		must(m.t, err)
		if info.Mode()&0o002 != 0 {
			m.t.Errorf("everyone can write to %s: its mode is %v", dir, info.Mode())
		}
	})
}
