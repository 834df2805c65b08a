package client_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/client/clienttest"
)

// A sale is one file that the vendor sends. The test knows which are trials, but the files do not say.
type sale struct {
	file        []byte
	id, edition string
	trial, paid bool
	version     int
}

// shop creates random sales in the order of time, often several on one day.
type shop struct {
	*workstation
	rand  *rand.Rand
	day   int
	sales []sale
}

func dateAfter(days int) string { return firstDay.AddDate(0, 0, days).Format(time.DateOnly) }

func (s *shop) pick(list ...string) string { return list[s.rand.IntN(len(list))] }

func (s *shop) next() sale {
	days := s.rand.IntN(2)
	s.day += days
	s.jump(time.Duration(days) * day)
	n := len(s.sales)
	x := sale{id: fmt.Sprint(s.pick("a", "m", "z"), n), edition: fmt.Sprint(s.pick("trial", "demo", "basic", "pro"), n), version: 1 + s.rand.IntN(3)}
	lines := []string{"issued: " + dateAfter(s.day), "count: " + s.pick("8", "uncounted")}
	switch s.rand.IntN(9) {
	case 0, 1, 2:
		x.trial = true
		lines = append(lines, "expiry: "+dateAfter(s.day+14+s.rand.IntN(77)), "end-at-expiry: yes")
		if n > 0 && s.rand.IntN(2) == 0 && !slices.ContainsFunc(s.sales, func(old sale) bool { return old.version >= x.version }) {
			x.id = s.sales[s.rand.IntN(n)].id // the vendor has one license ID for the customer
		}
	case 3, 4, 5: // a purchase, a renewal or the next version
		x.paid = true
		lines = append(lines, "expiry: "+s.pick("never", dateAfter(s.day+365)))
		if n > 0 && s.rand.IntN(2) == 0 {
			x.id = s.sales[s.rand.IntN(n)].id
		}
	case 6:
		lines = append(lines, "feature: addon")
	case 7:
		lines = append(lines, "issued: 2019-01-01", "expiry: 2019-12-31")
	case 8:
		lines = append(lines, "machine: "+license.MachineCode("other", clienttest.Vendor))
	}
	x.file = s.sign(x.id, append(lines, "variant: "+x.edition, fmt.Sprintf("version: %d.0", x.version))...)
	s.sales = append(s.sales, x)
	return x
}

// granted saves the files under random names in a new directory, and returns the sale whose seat a new program gets.
func (s *shop) granted(feature string, sales []sale) (got sale) {
	dir := s.t.TempDir()
	for _, x := range sales {
		s.must(os.WriteFile(filepath.Join(dir, fmt.Sprint(s.rand.Uint64(), ".lic")), x.file, 0o600))
	}
	l, err := client.Checkout(s.t.Context(), feature, s.alone(client.WithConfig(client.Config{LicensePath: dir})))
	if err != nil {
		return sale{}
	}
	defer l.Close()
	return s.saleOf(l)
}

func (s *shop) saleOf(l *client.Lease) sale {
	return s.sales[slices.IndexFunc(s.sales, func(x sale) bool { return x.edition == l.License().Variant })]
}

func TestTrialsNeverDisplacePaidLicensesAndPurchasesEndTrials(t *testing.T) {
	checked := map[string]int{}
	for seed := range uint64(100) {
		onWorkstation(t, func(t *testing.T, w *workstation) {
			s := &shop{workstation: w, rand: rand.New(rand.NewPCG(seed, 0))}
			var before sale
			var running *client.Lease
			for range 6 {
				added := s.next()
				after := s.granted("cad:1.0", s.sales)
				if again := s.granted("cad:1.0", s.sales); again.edition != after.edition {
					t.Fatalf("seed %d: the file names decide between %s and %s", seed, after.edition, again.edition)
				}
				if added.trial && before.paid && added.version > before.version {
					checked["trial"]++
					if after.edition != before.edition {
						t.Fatalf("seed %d: the trial %s changed the edition from %s to %s", seed, added.edition, before.edition, after.edition)
					}
				}
				if added.paid && before.trial {
					checked["purchase"]++
					if !after.paid {
						t.Fatalf("seed %d: a new program gets the trial %s after the purchase %s", seed, after.edition, added.edition)
					}
				}
				s.checkVerify(added)

				w.save(fmt.Sprint(s.rand.Uint64(), ".lic"), added.file)
				if running == nil && after.edition != "" {
					running = w.start()
				}
				if running != nil {
					was := s.saleOf(running)
					w.Advance(time.Minute)
					if now := s.saleOf(running); !running.Valid() || (was.paid || added.paid) && !now.paid {
						t.Fatalf("seed %d: after %s, the running program went from %s to %s (%v)", seed, added.edition, was.edition, now.edition, running.Err())
					}
				}
				before = after
			}
		})
	}
	if checked["trial"] == 0 || checked["purchase"] == 0 {
		t.Errorf("the histories lack a case: %v", checked)
	}
}

// checkVerify compares the check of "license verify" with a program that has only one file.
func (s *shop) checkVerify(x sale) {
	file, err := license.Verify(x.file, []string{s.key})
	s.must(err)
	for _, setBack := range []time.Duration{3 * day, 0} {
		s.wallAhead.Add(-int64(setBack))
		answer := client.CheckMachineLicense(client.ConfigOf(s.alone()), &file)
		if runs := s.granted(file.Entitlements[0].Feature, []sale{x}).edition != ""; runs != (answer == nil) {
			s.t.Fatalf("the check of %s returns %v, but a program starts: %v", x.edition, answer, runs)
		}
		s.wallAhead.Add(int64(setBack))
	}
}

func TestRunningProgramMovesToTheFileThatReplacesItsOwn(t *testing.T) {
	for _, name := range []string{"trial.lic", "purchase.lic"} {
		for _, issued := range []string{"issued: 2020-03-01", "issued: 2020-03-02"} {
			onWorkstation(t, func(t *testing.T, w *workstation) {
				w.save("trial.lic", w.sign("order", append(trial, "variant: demo", "version: 2.0", "count: 2")...))
				anyEdition := w.start()
				onlyDemo := w.start(client.WithVariant("demo"))
				w.save(name, w.sign("order", issued, "variant: pro", "expiry: 2020-03-31"))
				w.Advance(time.Minute)
				w.wantLicense(anyEdition, "order")
				if got := anyEdition.License().Variant; got != "pro" || onlyDemo.Valid() != (name == "purchase.lic") {
					t.Errorf("%s, %s: the edition is %s, and the program that asked for the trial has %v", name, issued, got, onlyDemo.Err())
				}
				w.jump(40 * day) // the purchase does not end running programs
				w.Advance(time.Minute)
				w.wantLicense(anyEdition, "order")
			})
		}
	}
}

func TestRunningProgramKeepsItsEditionIfTheNewFileStillHasIt(t *testing.T) {
	onWorkstation(t, func(t *testing.T, w *workstation) {
		w.save("a.lic", w.sign("order", "variant: pro"))
		l := w.start()
		both := strings.Join([]string{"serial: 1", "variant: basic", "", "feature: cad", "version: 1.0", "count: 1", "expiry: never", "variant: pro", "serial: 2"}, "\n")
		w.save("b.lic", w.sign("order", "issued: 2020-03-02", both))
		w.Advance(time.Minute)
		if running, next := l.License().Variant, w.start().License().Variant; running != "pro" || next != "basic" {
			t.Errorf("the running program has %s and the next one %s, want pro and basic", running, next)
		}
	})
}

func TestFullClusterDoesNotMentionMachineLicensesIfThereAreNone(t *testing.T) {
	onWorkstation(t, func(t *testing.T, w *workstation) {
		w.License("cad", 1)
		w.start(w.withCluster())
		if message := wantCheckoutError(t, client.ErrNoSeats, w.alone(w.withCluster())); strings.Contains(message, "machine") {
			t.Error(message)
		}
		w.save("expired.lic", w.sign("expired", "expiry: 2020-02-28", "issued: 2020-01-01", "tz: +09:00"))
		if message := w.wantRefusal(client.ErrNoSeats, w.withCluster()); !strings.Contains(message, "time zone +09:00") {
			t.Errorf("the message does not name the time zone of its dates: %s", message)
		}
	})
}

func TestCheckOfAMachineLicenseReadsTheClockRecordButWritesNothing(t *testing.T) {
	onWorkstation(t, func(t *testing.T, w *workstation) {
		text := w.sign("a", trial...)
		file, err := license.Verify(text, []string{w.key})
		w.must(err)
		w.jump(5 * day)
		w.must(client.CheckMachineLicense(client.ConfigOf(w.alone()), &file))
		if written, _ := os.ReadDir(w.home); len(written) > 0 {
			t.Errorf("the check wrote %v", written)
		}
		w.save("a.lic", text)
		w.start()
		w.jump(-3 * day)
		if err := client.CheckMachineLicense(client.ConfigOf(w.alone()), &file); !errors.Is(err, client.ErrNotStarted) {
			t.Errorf("with the clock set back: %v", err)
		}
	})
}

func TestUpgradeLateInAPaidTermReplacesItsFile(t *testing.T) {
	onWorkstation(t, func(t *testing.T, w *workstation) {
		w.save("a.lic", w.sign("order", "variant: basic", "issued: 2019-03-26", "expiry: 2020-03-25"))
		w.save("b.lic", w.sign("order", "variant: pro", "version: 2.0", "expiry: 2020-03-25"))
		if got := w.start().License().Variant; got != "pro" {
			t.Errorf("the edition is %s", got)
		}
	})
}

func TestMonthlyPurchaseTakesOverWhenARunningTrialEnds(t *testing.T) {
	onWorkstation(t, func(t *testing.T, w *workstation) {
		w.save("a.lic", w.sign("demo", append(trial, "variant: demo")...))
		l := w.start()
		w.save("b.lic", w.sign("order", "variant: pro", "issued: 2020-03-02", "expiry: 2020-04-01"))
		w.Advance(time.Minute)
		w.jump(10 * day)
		w.wantLicense(l, "demo")
		w.Advance(time.Minute)
		w.wantLicense(l, "order")
	})
}
