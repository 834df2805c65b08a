//go:build linux || darwin

package client_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// fileFaults make the operations on a path fail, even for root. Each gets the path after its content was moved away.
var fileFaults = map[string]func(path string) error{
	"cannot be examined or opened": func(path string) error { return os.Symlink(filepath.Base(path), path) },
	"is a directory":               func(path string) error { return os.MkdirAll(filepath.Join(path, "x"), 0o700) },
	"is half written":              func(path string) error { return os.WriteFile(path, []byte("{"), 0o600) },
}

func (w *workstation) damage(pattern string, fault func(string) error) {
	w.t.Helper()
	paths, _ := filepath.Glob(pattern)
	if len(paths) == 0 {
		w.t.Fatalf("no file matches %s", pattern)
	}
	for _, path := range paths {
		w.must(os.Rename(path, filepath.Join(w.t.TempDir(), "moved")))
		w.must(fault(path))
	}
}

// wantExactDeadline checks that a seat lasts for the given time and no longer, although the user sets the clock back.
func (w *workstation) wantExactDeadline(l *client.Lease, left time.Duration, reason lease.Reason) {
	w.t.Helper()
	w.Advance(left / 2)
	w.jump(-10 * time.Minute)
	w.Advance(left - left/2 - time.Second)
	w.wantRemaining(l, time.Second)
	w.Advance(2 * time.Minute)
	wantLost(w.t, l, reason)
}

func TestMachineLicenseLastsUntilItsDeadlineWhicheverFileFails(t *testing.T) {
	for name, fault := range fileFaults {
		for _, file := range []string{"license", "renewal", "license directory", "clock record", "clock directory", "lock", "lock directory"} {
			if file == "license directory" && name != "cannot be examined or opened" {
				continue // the licenses would be gone
			}
			t.Run(file+" "+name, func(t *testing.T) {
				onWorkstation(t, func(t *testing.T, w *workstation) {
					w.save("a.lic", w.sign("a", trial...))
					w.save("b.lic", w.sign("b", "start: 2020-03-11", "expiry: 2020-03-11", "tz: +00:00"))
					w.jump(10*day - time.Hour)
					l := w.start()
					w.damage(map[string]string{
						"license": w.licenses + "/a.lic", "renewal": w.licenses + "/b.lic", "license directory": w.licenses,
						"clock record": w.home + "/license-clock/*", "clock directory": w.home + "/license-clock",
						"lock": w.locks + "/*", "lock directory": w.locks,
					}[file], fault)
					w.Advance(2 * time.Hour)
					w.jump(22 * time.Hour)
					w.wantExactDeadline(l, time.Hour, lease.LicenseExpired)
				})
			})
		}
	}
}

// takeAway makes a directory unreachable, as the loss of a file server does. The result brings it back.
func (w *workstation) takeAway(dir string) (bringBack func()) {
	away := filepath.Join(w.t.TempDir(), "away")
	w.must(os.Rename(dir, away))
	return func() { w.must(os.Rename(away, dir)) }
}

func TestMachineLicenseLastsUntilItsDeadlineWhileItsDirectoryIsUnreachable(t *testing.T) {
	// The SDK's own records are in the same profile, so writing them could create the license's parent directory again.
	for _, path := range []string{"app/licenses", "app/licenses/a.lic", "licenses", "a.lic", "../link"} {
		t.Run(path, func(t *testing.T) {
			onWorkstation(t, func(t *testing.T, w *workstation) {
				profile := filepath.Join(t.TempDir(), "profile")
				w.home = filepath.Join(profile, "seatkeeper")
				for _, dir := range []string{"app/licenses", "licenses", "."} {
					w.licenses = filepath.Join(profile, dir)
					w.must(os.MkdirAll(w.licenses, 0o700))
					w.save("a.lic", w.sign("a", trial...))
				}
				w.must(os.Symlink(profile, filepath.Join(profile, "../link")))
				w.licenses = filepath.Join(profile, path)
				w.jump(10*day - time.Hour)
				l := w.start()
				w.takeAway(profile)
				w.wantExactDeadline(l, time.Hour, lease.LicenseExpired)
			})
		})
	}
}

func TestMachineLicenseIsRenewedWhenItsDirectoryIsReachableAgain(t *testing.T) {
	onWorkstation(t, func(t *testing.T, w *workstation) {
		profile := w.licenses
		w.licenses = filepath.Join(profile, "licenses")
		w.must(os.Mkdir(w.licenses, 0o700))
		w.save("a.lic", w.sign("a", trial...))
		w.jump(10*day - time.Hour)
		l := w.start()
		bringBack := w.takeAway(profile)
		w.Advance(5 * time.Minute)
		bringBack()
		w.save("b.lic", w.sign("b", "start: 2020-03-11", "expiry: 2020-03-11", "tz: +00:00"))
		w.Advance(time.Hour)
		w.wantRemaining(l, day-5*time.Minute)
	})
}

func TestRemovedMachineLicenseEndsASeatUnderEndAtExpiry(t *testing.T) {
	for _, c := range []struct{ configured, removed string }{{".", "a.lic"}, {"a.lic", "a.lic"}, {".", "."}} {
		onWorkstation(t, func(t *testing.T, w *workstation) {
			w.save("a.lic", w.sign("a", trial...))
			w.save("damaged.lic", []byte("{"))
			removed := filepath.Join(w.licenses, c.removed)
			w.licenses = filepath.Join(w.licenses, c.configured)
			l := w.start()
			w.must(os.RemoveAll(removed))
			w.Advance(time.Minute)
			wantLost(t, l, lease.LicenseExpired)
		})
	}
}

// startBorrowed starts an offline program on a seat that is borrowed for an hour.
func (w *workstation) startBorrowed(options ...client.Option) *client.Lease {
	w.License("cad", 1)
	w.Borrow("cad", time.Hour)
	w.Disconnect()
	return mustCheckoutCAD(w.t, client.Options(client.WithConfig(w.Config()), client.WithSession(w.SessionConfig()), client.Options(options...)))
}

func TestBorrowedSeatLastsUntilItsDeadlineWhicheverFileFails(t *testing.T) {
	for name, fault := range fileFaults {
		for _, file := range []string{"/*.seat.json", "/*.proof", "/*.lock", ""} {
			t.Run(file+" "+name, func(t *testing.T) {
				if file == "" && name == "is a directory" {
					t.Skip("the seat's file would be gone")
				}
				onWorkstation(t, func(t *testing.T, w *workstation) {
					l := w.startBorrowed()
					left := l.Remaining()
					w.damage(w.SessionConfig().BorrowFolder+file, fault)
					w.wantExactDeadline(l, left, lease.Reason(offline.Expired))
				})
			})
		}
	}
}

func TestBorrowedSeatLastsUntilItsDeadlineWhileItsDirectoryIsUnreachable(t *testing.T) {
	for _, comesBack := range []bool{false, true} {
		onWorkstation(t, func(t *testing.T, w *workstation) {
			l := w.startBorrowed()
			left := l.Remaining()
			bringBack := w.takeAway(w.SessionConfig().BorrowFolder)
			w.Advance(5 * time.Minute)
			if comesBack {
				bringBack()
			}
			w.wantExactDeadline(l, left-5*time.Minute, lease.Reason(offline.Expired))
		})
	}
}

func TestRemovedFileEndsABorrowedSeat(t *testing.T) {
	onWorkstation(t, func(t *testing.T, w *workstation) {
		l := w.startBorrowed()
		w.must(os.Remove(l.Borrowed().Path()))
		w.Advance(time.Minute)
		wantLost(t, l, lease.Reason(offline.Expired))
	})
}

func TestCheckoutNamesTheBorrowedSeatsFileThatCannotBeRead(t *testing.T) {
	for _, suffix := range []string{"", ".proof"} {
		onWorkstation(t, func(t *testing.T, w *workstation) {
			l := w.startBorrowed()
			path := l.Borrowed().Path() + suffix
			w.must(l.Close())
			w.damage(path, fileFaults["cannot be examined or opened"])
			_, err := client.Checkout(context.Background(), "cad", client.WithConfig(w.Config()), client.WithSession(w.SessionConfig()))
			if err == nil || !strings.Contains(err.Error(), path+": too many levels of symbolic links") {
				t.Errorf("got %v, want the name of %s and the system's error", err, path)
			}
		})
	}
}
