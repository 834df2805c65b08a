package conformance_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"
)

const (
	// licenseDirectory is the license path that the drivers' command "licensed" uses.
	licenseDirectory = "licénses 李"
	// noMachineID stands for a machine whose ID is missing instead of empty.
	noMachineID = "missing"
	// utf8Locale lets Java and Wine open files whose names are not ASCII.
	utf8Locale = "LC_ALL=C.UTF-8"
)

func machineLicenseWorks(m *machine) {
	t := m.t
	home := m.machineID("home")
	directory := filepath.Join(m.folder, licenseDirectory)
	must(t, os.Mkdir(directory, 0o700))
	save := func(content []byte) { must(t, os.WriteFile(filepath.Join(directory, "Zoë.lic"), content, 0o600)) }

	// The user gets the machine's code from the program.
	first := m.startOnMachine(home)
	code := first.machineCode("acme")
	if first.machineCode("zeta") == code {
		t.Fatal("two vendors get the same code")
	}
	if m.emulator != "wine" {
		first.expect("code acme", m.requestMachineCode(home))
	}
	first.expectRefusal("licensed sketch", "no_feature: ", "this machine's code is "+code)

	// The code is part of the message even if the C library has to shorten it.
	for i := range 10 {
		must(t, os.WriteFile(filepath.Join(directory, fmt.Sprintf("%0100d.lic", i)), nil, 0o600))
	}
	first.expectRefusal("licensed sketch", "no usable machine license", "this machine's code is "+code)
	must(t, os.RemoveAll(directory))
	must(t, os.Mkdir(directory, 0o700))

	sign := func(expiry string) []byte {
		return m.signForMachine(m.SignerFile, code, entry("sketch", "1", 2, expiry, "variant: pro", "#@attribute: cores=8"))
	}
	license := sign("2099-06-30")
	save(sign("2021-06-30"))
	first.expectRefusal("licensed sketch", "license_expired: ", "Zoë.lic expired after 2021-06-30")
	save(bytes.Replace(license, []byte("count: 2"), []byte("count: 3"), 1))
	first.expectRefusal("licensed sketch", "not_genuine: ", "the file was changed")

	save(license)
	first.do("licensed sketch", "renew sketch")
	first.expect("valid sketch", "true")
	first.expect("machine sketch", "true")
	first.expect("terms sketch", "acme/pro/2099/8")

	// A Windows editor adds a byte order mark and carriage returns. On Linux, each program also has a different host name.
	save(append([]byte("\ufeff"), bytes.ReplaceAll(license, []byte("\n"), []byte("\r\n"))...))
	second := m.startOnMachine(home)
	second.do("licensed sketch")
	third := m.startOnMachine(home)
	third.expectRefusal("licensed sketch", "no_seats: ", "close another program")
	first.killWith(syscall.SIGKILL)
	eventually(t, "the seat of the killed program is free", func() bool {
		third.send("licensed sketch")
		return third.read() == "ok"
	})
	second.expect("valid sketch", "true")
	second.do("checkin sketch", "licensed sketch")
	second.exit()
	third.exit()

	for _, id := range []string{"", noMachineID} {
		d := m.startOnMachine(id)
		d.expectRefusal("code acme", "machine ID")
		d.expectRefusal("licensed sketch", "machine ID")
		d.exit()
	}

	other := m.startOnMachine(m.machineID("other"))
	other.expectRefusal("licensed sketch", "not_genuine: ", "another machine", "this machine's code is "+other.machineCode("acme"))
	other.exit()

	// The same program gets a floating seat for a customer who has a cluster.
	d := m.start(utf8Locale)
	d.do("licensed draw")
	d.expect("machine draw", "false")
	m.awaitLeases(1)
	d.do("checkin draw")
	d.exit()
}

// paidSeatsKeepWorking takes a minute, because a running program rereads its files only that often.
func paidSeatsKeepWorking(m *machine) {
	t := m.t
	borrowed := t.TempDir()
	inFolder := "SEATKEEPER_BORROW_FOLDER=" + borrowed
	traveler := m.start(inFolder)
	traveler.do("take draw", "borrow draw")
	traveler.exit()
	traveler = m.start(inFolder)
	traveler.do("take draw")
	files, _ := filepath.Glob(filepath.Join(borrowed, "*.seat.json"))
	if len(files) != 1 {
		t.Fatalf("the borrowed seats are %q", files)
	}
	seatFile := files[0]
	must(t, os.Rename(seatFile, seatFile+".away"))
	must(t, os.Mkdir(seatFile, 0o700))

	// A file in place of the directory prevents clock records. Under Wine, they are elsewhere.
	records := filepath.Join(m.folder, "seatkeeper", "license-clock")
	must(t, os.RemoveAll(records))
	must(t, os.MkdirAll(filepath.Dir(records), 0o700))
	must(t, os.WriteFile(records, nil, 0o600))
	defer os.Remove(records)

	directory := filepath.Join(m.folder, licenseDirectory)
	must(t, os.RemoveAll(directory))
	must(t, os.Mkdir(directory, 0o700))
	defer os.RemoveAll(directory)
	buyer := m.startOnMachine(m.machineID("buyer"))
	code := buyer.machineCode("acme")
	today := time.Now().UTC()
	trialEnd := today.AddDate(0, 0, 30)
	save := func(id, version, expiry, edition string) {
		line := strings.Replace(entry("sketch", id, 2, expiry, "variant: "+edition, "end-at-expiry: yes"), "version: 1.0", "version: "+version, 1)
		must(t, os.WriteFile(filepath.Join(directory, id+".lic"), m.signAs(id, today.Format(time.DateOnly), m.SignerFile, code, line), 0o600))
	}
	save("order", "1.0", trialEnd.Format(time.DateOnly), "demo")
	buyer.do("licensed sketch")
	save("order", "1.0", "2099-06-30", "pro")
	today = today.AddDate(0, 0, 1)
	save("next", "2.0", trialEnd.Format(time.DateOnly), "eval")
	const paid = "acme/pro/2099/none"
	eventually(t, "the running program uses the purchase", func() bool {
		buyer.send("terms sketch")
		return buyer.read() == paid
	})
	buyer.expect("valid sketch", "true")
	buyer.do("checkin sketch", "licensed sketch")
	buyer.expect("terms sketch", paid)
	buyer.exit()

	traveler.expect("valid draw", "true") // it started first, so it has tried to read its file
	must(t, os.Remove(seatFile))
	must(t, os.Rename(seatFile+".away", seatFile))
	traveler.do("return draw")
	traveler.exit()
}

// machineID returns an ID that differs for each name, test and checkout of the repository. It stays the same between runs, so
// that lock files do not accumulate.
func (m *machine) machineID(name string) string {
	directory, err := os.Getwd()
	must(m.t, err)
	hash := sha256.Sum256([]byte(directory + m.t.Name() + name))
	return fmt.Sprintf("%x", hash[:16])
}

// startOnMachine starts the driver on a machine that has the given ID.
func (m *machine) startOnMachine(id string) *driver {
	if m.emulator == "wine" {
		// Wine's server creates the sockets of all programs, so a namespace would not take the network away.
		const key = `HKLM\Software\Microsoft\Cryptography`
		if id == noMachineID {
			m.run("reg", "delete", key, "/v", "MachineGuid", "/f")
		} else {
			m.run("reg", "add", key, "/v", "MachineGuid", "/d", id, "/f")
		}
		return m.start(utf8Locale, "SEATKEEPER_ADDR=")
	}
	cmd := m.program("driver", utf8Locale)
	cmd.Args = append(cmd.Args, m.VerifierKey, "", "", "", "")
	return m.startHost(m.offline(cmd, id))
}

// offline changes a command so that it runs on a machine that has the given ID, no network and no connection setting.
func (m *machine) offline(cmd *exec.Cmd, id string) *exec.Cmd {
	t := m.t
	unshare := []string{"unshare", "--map-root-user", "--mount", "--net", "--uts"}
	probe := exec.Command(unshare[0], append(unshare[1:], "true")...)
	if out, err := probe.CombinedOutput(); err != nil {
		if os.Geteuid() == 0 {
			t.Fatalf("unshare failed: %v: %s", err, out)
		}
		t.Skipf("machine licenses are NOT tested, because unshare failed: %v: %s", err, out)
	}
	directory := t.TempDir()
	if id != noMachineID {
		must(t, os.WriteFile(filepath.Join(directory, "machine-id"), []byte(id+"\n"), 0o600))
	}
	script, err := filepath.Abs("offline.sh")
	must(t, err)
	cmd.Args = append(append(unshare, script, directory, cmd.Path), cmd.Args[1:]...)
	cmd.Path = probe.Path
	cmd.Env = append(cmd.Env, "SEATKEEPER_ADDR=")
	return cmd
}

var machineCodePattern = regexp.MustCompile(`machine-[\w-]{20,}`)

// requestMachineCode returns the code that the command line prints for the vendor acme on a machine with the given ID.
func (m *machine) requestMachineCode(id string) string {
	cmd := exec.Command(binary, "license", "request", "--machine", "--vendor", "acme")
	cmd.Env = environment()
	out, err := m.offline(cmd, id).CombinedOutput()
	if err != nil || !machineCodePattern.Match(out) {
		m.t.Fatalf("license request: %v\n%s", err, out)
	}
	return string(machineCodePattern.Find(out))
}

// signForMachine returns a machine license of the vendor acme.
func (m *machine) signForMachine(signerFile, code, entry string) []byte {
	return m.signAs("single", "2020-01-01", signerFile, code, entry)
}

func (m *machine) signAs(id, issued, signerFile, code, entry string) []byte {
	file := filepath.Join(m.t.TempDir(), "license")
	header := "seatkeeper-license/1\nlicense: " + id + "\nvendor: acme\ncustomer: " + customer + "\ntenant: default\ncluster: any\nissued: " + issued + "\n"
	must(m.t, os.WriteFile(file, []byte(header+entry), 0o600))
	m.command("license", "sign", file, "--key", signerFile, "--for", code, "--out", file+".lic")
	signed, err := os.ReadFile(file + ".lic")
	must(m.t, err)
	return signed
}

func (d *driver) machineCode(vendor string) string {
	d.t.Helper()
	d.send("code " + vendor)
	code := d.read()
	if code == "" || machineCodePattern.FindString(code) != code {
		d.t.Fatalf("the driver says %q, want a machine's code", code)
	}
	return code
}

// expectRefusal sends a command that must fail with a message that contains all the given texts.
func (d *driver) expectRefusal(line string, texts ...string) {
	d.t.Helper()
	d.send(line)
	got := d.read()
	d.t.Log(got)
	for _, text := range texts {
		if !strings.Contains(got, text) {
			d.t.Fatalf("the response to %q does not contain %q", line, text)
		}
	}
}
