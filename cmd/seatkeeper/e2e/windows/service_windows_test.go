package windows

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func TestServiceKeepsALeaseThroughAReloadACrashAndAnUpgrade(t *testing.T) {
	admin := newMachine(t, "seatkeeper")
	node := service{t, "seatkeeper"}
	out, messages, err := admin.try("init", "--voters", "1", "--advertise", "127.0.0.1", "--port", strconv.Itoa(freePorts(t)))
	must(t, err)
	must(t, contains(out+messages, "is running", "preview", "netsh advfirewall"))
	wantNoUnixAdvice(t, out+messages+readText(t, filepath.Join(serverDir, "admin.yaml")))
	wantRegistration(t, node)
	wantAccessLists(t, admin)
	seat := admin.takeVerifiedSeat()

	// The reload applies the log level. The other two settings take effect after the crash.
	settings := readText(t, nodeFile) + "\nbackups: {every: 1m}"
	auditLog := filepath.Join(serverDir, `logs\seatkeeper\audit.jsonl`)
	writeText(t, nodeFile, fmt.Sprintf("%s\nlog: {level: debug}\naudit: {file: '%s'}\n", settings, auditLog))
	must(t, node.send(svc.ParamChange))
	eventually(t, "the reload", func() error { return contains(node.log(), "config reloaded: log_level=debug") })

	process, err := os.FindProcess(int(node.status().ProcessId))
	must(t, err)
	must(t, process.Kill())
	_, err = process.Wait()
	must(t, err)
	if underWine() { // it has no recovery actions
		node.start()
	}
	admin.wantHeld("a crash", seat)

	running := node.status().ProcessId
	admin.run("init")
	if node.status().ProcessId != running {
		t.Error("init has restarted a service that was up to date")
	}
	newer := readText(t, admin.program[0]) + "another release"
	admin.program = []string{admin.file("seatkeeper.exe")}
	writeText(t, admin.program[0], newer)
	admin.run("init")
	if node.status().ProcessId == running || readText(t, filepath.Join(programDir, "seatkeeper.exe")) != newer {
		t.Error("the service does not run the new program")
	}
	must(t, contains(node.log(), "seatkeeper: stopped", "ended with exit code 0"))
	admin.wantHeld("an upgrade", seat)
	admin.run("audit", "verify", auditLog)

	var scheduled string
	eventually(t, "a scheduled backup with the license", func() error {
		backups, _ := filepath.Glob(filepath.Join(dataDir, `backups\*.snap`))
		if len(backups) == 0 {
			return errors.New("there is none")
		}
		scheduled = backups[len(backups)-1]
		return contains(strings.Join(strings.Fields(admin.run("snapshot", "inspect", scheduled, "--json")), ""), `"licenses":1`)
	})
	admin.run("snapshot", "save", "manual.snap")
	admin.wantHeld("the backups", seat)

	for _, backup := range []string{"manual.snap", scheduled} {
		writeText(t, admin.file("policy.yaml"), "groups:\n  - {name: later, members: [ann]}\n")
		admin.run("policy", "apply", "policy.yaml")
		admin.run("snapshot", "restore", backup, "--yes")
		if policy := admin.run("policy", "show"); strings.Contains(policy, "later") {
			t.Errorf("%s has not replaced the policy:\n%s", backup, policy)
		}
		must(t, contains(admin.run("status"), "draw"))
	}

	node.stop()
	writeText(t, nodeFile, settings+"\nno_such_key: 1\n")
	node.start()
	eventually(t, "the service to stop", func() error { return contains(node.log(), "no_such_key", "ended with exit code 78") })
	node.await(svc.Stopped)
	if code := node.status().ServiceSpecificExitCode; code != cli.ExitConfig {
		t.Errorf("after a wrong configuration, the service reports the exit code %d", code)
	}
}

func wantNoUnixAdvice(t *testing.T, text string) {
	t.Helper()
	if word := regexp.MustCompile(`systemctl|systemd|journalctl|chmod|/etc`).FindString(text); word != "" {
		t.Errorf("the text says %s:\n%s", word, text)
	}
}

func wantRegistration(t *testing.T, s service) {
	t.Helper()
	must(t, s.use(func(handle *mgr.Service) error {
		if underWine() { // it answers only the oldest of the queries that Config makes
			return nil
		}
		settings, err := handle.Config()
		if err != nil {
			return err
		}
		actions, err := handle.RecoveryActions()
		if !strings.EqualFold(settings.ServiceStartName, `NT SERVICE\`+s.name) || settings.StartType != mgr.StartAutomatic || len(actions) != 1 {
			t.Errorf("the service has the settings %+v and the recovery actions %v", settings, actions)
		}
		return err
	}))
}

func wantAccessLists(t *testing.T, admin prompt) {
	t.Helper()
	report, _, _ := admin.try("doctor", "--config", nodeFile) // a slow disk may cause a warning
	for _, name := range []string{"seatkeeper.yaml", "ca-key.pem", "admin.yaml", `..\seatkeeper-data`} {
		must(t, contains(report, filepath.Join(serverDir, name)+" has a safe access list"))
	}
	wantNoUnixAdvice(t, report)
	if underWine() { // it keeps only whether a file is open to everyone
		return
	}

	account, _, _, err := windows.LookupSID("", `NT SERVICE\seatkeeper`)
	must(t, err)
	for name, admitted := range map[string]bool{"seatkeeper.yaml": true, "ca-key.pem": true, "admin.yaml": false} {
		list, err := windows.GetNamedSecurityInfo(filepath.Join(serverDir, name), windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
		must(t, err)
		if strings.Contains(list.String(), account.String()) != admitted {
			t.Errorf("%s has the access list %s", name, list)
		}
	}
}

func TestJoinInstallsAServiceThatHandsOverBeforeItStops(t *testing.T) {
	admin := newMachine(t, "seatkeeper")
	node := service{t, "seatkeeper"}
	first := admin.setUp("init", "--name", "first", "--voters", "3", "--config", "first/node.yaml", "--data-dir", "first/data", "--port", strconv.Itoa(freePorts(t)))
	if first.Running || node.exists() {
		t.Fatal("init has installed a service in spite of --config")
	}
	admin.startNode(first.Config)
	second := admin.setUp("join", first.JoinToken, "--timeout", "1m", "--name", "second", "--config", "second/node.yaml", "--data-dir", "second/data", "--port", strconv.Itoa(freePorts(t)))
	admin.startNode(second.Config)

	writeText(t, admin.file("report.txt"), "somebody's file")
	join := []string{"join", first.JoinToken, "--name", "third", "--port", strconv.Itoa(freePorts(t)), "--data-dir"}
	admin.wantFailure(cli.ExitUsage, "contains other files", append(join, admin.dir, "--advertise", "127.0.0.1")...)
	if third := admin.setUp(append(join, "third data")...); !third.Running {
		t.Fatal("join has not started the service")
	}

	must(t, contains(admin.run("init"), "Node third is running"))

	admin.makeLeader("third", "--config", "first/admin.yaml")
	eventually(t, "the first entry of the new leader", func() error { return contains(node.log(), "cluster: leading") })
	node.stop()
	must(t, contains(node.log(), "seatkeeper: stopped"))
	if _, stopping, _ := strings.Cut(node.log(), "the service is stopping"); !strings.Contains(stopping, "entering follower state") || strings.Contains(stopping, "failed to transfer") {
		t.Error("the leader has stopped without a handover")
	}
}

func TestNodeFromInitWithoutElevationIsFoundAndCanBecomeAService(t *testing.T) {
	admin := newMachine(t, "seatkeeper")
	if !underWine() {
		t.Skip("Windows lets only the system start a process with an administrator's limited token")
	}
	limited, err := windows.GetCurrentProcessToken().GetLinkedToken()
	must(t, err)
	defer limited.Close()
	user := admin
	user.prepare = func(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Token: syscall.Token(limited)} }

	made := user.setUp("init", "--voters", "1", "--port", strconv.Itoa(freePorts(t)))
	if want := filepath.Join(releasedConfigDir, "seatkeeper.yaml"); made.Config != want || made.Running {
		t.Fatalf("got %+v, want only the file %s", made, want)
	}
	must(t, contains(readText(t, made.Config), strconv.Quote(releasedDataDir)))
	kill := user.startNode("/etc/seatkeeper/seatkeeper.yaml")
	eventually(t, "a command to find the admin token", func() error {
		_, _, err := user.try("token", "list")
		return err
	})
	user.wantFailure(cli.ExitNotAllowed, "elevated prompt", "mirror", "install", "--config", made.Config)

	if again := admin.setUp("init"); again.Config != made.Config || (service{t, "seatkeeper"}).exists() {
		t.Errorf("an elevated init has created a second cluster: %+v", again)
	}

	must(t, contains(admin.run("init"), "is running", "neither installed nor upgraded"))

	// These are the manual's steps for installing the service for an existing node.
	seat := user.takeVerifiedSeat()
	kill()
	must(t, os.CopyFS(serverDir, os.DirFS(releasedConfigDir)))
	admin.wantFailure(cli.ExitConfig, "correct its path", "init")
	for _, name := range []string{"seatkeeper.yaml", "admin.yaml"} {
		file := filepath.Join(serverDir, name)
		writeText(t, file, strings.ReplaceAll(readText(t, file), `C:\\etc\\seatkeeper`, strings.ReplaceAll(serverDir, `\`, `\\`)))
	}
	if moved := admin.setUp("init"); moved.Config != nodeFile || !moved.Running {
		t.Fatalf("got %+v, want a running service", moved)
	}
	must(t, os.RemoveAll(releasedConfigDir))
	admin.wantHeld("the move to the service", seat)
	report, _, _ := admin.try("doctor", "--config", nodeFile) // Wine cannot change the list of the data directory
	must(t, contains(report, "ca-key.pem has a safe access list", "admin.yaml has a safe access list"))
}
