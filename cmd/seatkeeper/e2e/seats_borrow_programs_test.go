//go:build linux

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// startProgram holds a seat of "van" with "seatkeeper run", and returns a function that closes the program.
func (v *borrower) startProgram(t *testing.T) (stop func()) {
	t.Helper()
	p := start(t, append(environment(v.clientEnv()), "SEATKEEPER_BORROW_FOLDER="+v.borrowDir), "run", "van", "--", "sh", "-c", "echo up; exec sleep 1d")
	p.line()
	return func() {
		p.signal(syscall.SIGTERM)
		p.exitCode()
	}
}

func TestBorrowAndReturnSayWhenTheUsersProgramIsInTheWay(t *testing.T) {
	t.Parallel()
	v := newBorrower(t, "van", 2)
	stop := v.startProgram(t)
	v.mustRun(t, nil, "borrow", "van", "--for", "2h")
	const advice = "in use); your own program on this machine holds a seat: close it"
	v.mustFail(t, cli.ExitNoSeat, advice, "borrow", "van", "--for", "1h")
	for _, other := range []string{"--user=bob", "--host=elsewhere"} {
		v.mustFail(t, cli.ExitNoSeat, "in use); try again later", "borrow", "van", "--for", "1h", other)
	}
	stop()

	// The program uses the seat that expires first, which is the first one that "return" tries.
	stop = v.startProgram(t)
	v.mustRun(t, nil, "borrow", "van", "--for", "3h")
	v.mustRun(t, nil, "return", "van")
	const inUse = "another program on this machine is using the borrowed seat of van: close that program"
	v.mustFail(t, cli.ExitError1, inUse, "return", "van")
	v.mustFail(t, cli.ExitError1, inUse, "return", "--all")
	env := v.clientEnv()
	env["SEATKEEPER_BORROW_FOLDER"] = v.borrowDir
	if code, out, _ := run(t, env, "lmutil", "lmborrow", "-return", "van"); code != cli.ExitError1 || !strings.Contains(out, inUse) {
		t.Errorf("lmborrow -return: %d %s", code, out)
	}
	v.waitInUse(t, "van", 1)
	stop()
	v.mustRun(t, nil, "return", "van")
	v.waitInUse(t, "van", 0)
}

func TestRenewalRepairsABorrowedSeatAfterTheClockWasWrong(t *testing.T) {
	t.Parallel()
	v := newBorrower(t, "van", 1)
	var seat seats.Shown
	v.mustRun(t, &seat, "borrow", "van", "--for", "8h")
	for field, wrong := range map[string]time.Time{"seen": time.Now().AddDate(0, 0, 90), "not_after": time.Now().Add(-time.Hour)} {
		var file map[string]any
		data, err := os.ReadFile(seat.File)
		if err := errors.Join(err, json.Unmarshal(data, &file)); err != nil {
			t.Fatal(err)
		}
		file[field] = wrong
		data, err = json.Marshal(file)
		if err := errors.Join(err, os.WriteFile(seat.File, data, 0o600)); err != nil {
			t.Fatal(err)
		}
		v.mustFail(t, cli.ExitNotAllowed, "borrowed seat", "borrow", "verify", "van", "--offline")
		v.mustRun(t, nil, "borrow", "renew", "van")
		v.mustRun(t, nil, "borrow", "verify", "van", "--offline")
	}
}

func TestProgramWithoutAUserActsForTheUserOfItsAccessToken(t *testing.T) {
	t.Parallel()
	checkProgramsActForTheUserOfTheToken(t, newBorrower(t, "van", 1))
}

func TestBorrowingWorksWithTheServerAndAProgramOfTheLastRelease(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	released := releasedBuild(t)
	van := unsharedFeature("van", 1, longGraceProfile)
	van.Borrow = "24h"
	v := &borrower{startRelease(t, withFeatures(van)), t.TempDir()}
	checkProgramsActForTheUserOfTheToken(t, v)

	v.mustRun(t, nil, "borrow", "van", "--for", "1h")
	program := exec.CommandContext(t.Context(), released, "run", "van", "--", "sh", "-c", "echo up; exec cat")
	program.Env = append(environment(v.clientEnv()), "SEATKEEPER_BORROW_FOLDER="+v.borrowDir, "PATH="+os.Getenv("PATH"))
	program.Stderr = t.Output()
	input, inErr := program.StdinPipe()
	output, outErr := program.StdoutPipe()
	if err := errors.Join(inErr, outErr, program.Start()); err != nil {
		t.Fatal(err)
	}
	if _, err := output.Read(make([]byte, 16)); err != nil {
		t.Fatal("the released program did not start:", err)
	}
	v.mustFail(t, cli.ExitError1, "another program on this machine is using", "return", "van")
	if err := errors.Join(input.Close(), program.Wait()); err != nil {
		t.Fatal(err)
	}
	v.mustRun(t, nil, "return", "van")
}

// checkProgramsActForTheUserOfTheToken needs one free seat of "van".
func checkProgramsActForTheUserOfTheToken(t *testing.T, v *borrower) {
	const user = "Not-The-Login"
	token := v.newToken(t, "--role", "client", "--user", user)
	command := func(args ...string) string {
		t.Helper()
		env := v.envWithToken(token)
		env["SEATKEEPER_BORROW_FOLDER"] = v.borrowDir
		code, stdout, stderr := run(t, env, args...)
		if code != cli.ExitOK || strings.Contains(stderr, "--user") {
			t.Fatalf("seatkeeper %s: exit code %d: %s", strings.Join(args, " "), code, stderr)
		}
		return stdout + stderr
	}
	online := v.sdkConfig()
	online.Token = token
	offline := online
	offline.Dial = func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	checkout := func(cfg client.Config, as string) (*client.Lease, error) {
		s, err := newSDKClient(t, cfg).OpenSession(t.Context(), client.SessionConfig{BorrowFolder: v.borrowDir, Principal: lease.Principal{User: as}})
		if err != nil {
			return nil, err
		}
		leases, err := s.Checkout(t.Context(), client.Item{Feature: "van"})
		if err != nil {
			return nil, err
		}
		return leases[0], nil
	}
	// The agent names the login of its caller in this way.
	login := client.Here("").User
	wantBorrowedSeat := func(cfg client.Config) {
		t.Helper()
		if _, err := checkout(online, login); !errors.Is(err, client.ErrForbidden) {
			t.Fatalf("a program that sets the user %s: %v", login, err)
		}
		lic, err := checkout(cfg, "")
		if err != nil || lic.Borrowed() == nil || lic.Borrowed().Claims.User != user {
			t.Fatalf("the program does not use the borrowed seat: %v", err)
		}
		_ = lic.Close()
		if out := command("run", "van", "--", "true"); !strings.Contains(out, "using seats that are borrowed") {
			t.Errorf("run does not use the borrowed seat: %s", out)
		}
		command("borrow", "verify", "van", "--offline")
		command("return", "van")
	}

	command("preview", "van")
	state := filepath.Join(t.TempDir(), "job.seat")
	command("checkout", "van", "--state", state)
	command("checkin", "--state", state)
	if preview, err := newSDKClient(t, online).Preview(t.Context(), lease.Principal{}, client.Item{Feature: "van"}); !preview.GetGranted() {
		t.Errorf("preview: %v %v", preview, err)
	}
	lic, err := checkout(online, "")
	if err != nil {
		t.Fatal(err)
	}
	if held := v.leases(t, "van"); len(held) != 1 || held[0].User != user {
		t.Errorf("leases: %v", held)
	}
	seat, err := lic.Borrow(t.Context(), time.Hour, v.borrowDir)
	if err != nil || !seat.Valid() {
		t.Fatalf("the converted seat is not valid: %v", err)
	}
	seat.Release()
	wantBorrowedSeat(offline)

	command("borrow", "van", "--for", "1h")
	wantBorrowedSeat(offline)
	command("borrow", "van", "--for", "1h", "--user", user)
	wantBorrowedSeat(offline)

	// This seat's file does not mention the login name, like one that an earlier release has saved.
	v.mustRun(t, nil, "borrow", "van", "--for", "1h", "--user", user)
	if _, err := checkout(v.sdkConfig(), ""); !errors.Is(err, client.ErrNoSeats) {
		t.Errorf("a program whose access token has no user: %v", err)
	}
	wantBorrowedSeat(online)

	_, text, _ := run(t, v.adminEnv(), "connection-string", "--new-token", "--user", user)
	if code, _, stderr := run(t, map[string]string{"HOME": t.TempDir()}, "connect", text); code != cli.ExitOK || stderr != "" {
		t.Errorf("connect: exit code %d: %s", code, stderr)
	}
}
