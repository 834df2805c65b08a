package cluster

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestLeaderRefusesOnlyTheStartsOfATenantThatFloodsTheHistory(t *testing.T) {
	t.Parallel()
	n := &loggingNode{t: t, cfg: testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 1)}
	n.cfg.History = history.Retention{UsageMiB: 1}
	n.Node = start(t, n.cfg)
	leaderOf(t, n.Node)
	trial := licenseOf(1000).(lease.InstallLicense)
	trial.License.Tenant = "trial"
	trial.License.Entitlements[0].Serial = "2"
	n.apply(licenseOf(5))
	n.apply(trial)

	var last lease.Checkout
	var err error
	for i := 0; err == nil && i < 1000; i++ {
		c := checkoutOf(1)
		c.Tenant = "trial"
		c.Session.ID = lease.SessionID{9, byte(i), byte(i >> 8)}
		if _, err = n.Propose(t.Context(), c); err == nil {
			last = c
		}
	}
	if !errors.Is(err, ErrOverloaded) || !strings.Contains(err.Error(), "history.usage_mib") {
		t.Fatalf("the flood ended with the error %v", err)
	}
	booking := lease.MakeBooking{Tenant: "trial", ID: "job", Items: last.Items, For: time.Minute}
	for _, cmd := range []lease.Command{booking, lease.HoldBooking{MakeBooking: booking}, lease.Borrow{Tenant: "trial"}} {
		if _, err := n.Propose(t.Context(), cmd); !errors.Is(err, ErrOverloaded) {
			t.Errorf("%T: %v", cmd, err)
		}
	}

	last.Session.Seq++
	n.apply(lease.CheckIn{Session: last.Session, Close: true})
	n.apply(checkoutOf(2))
}

func TestFloodOfDenialsRefusesNoRequestThatWouldBeGrantedOrWait(t *testing.T) {
	t.Parallel()
	n := &loggingNode{t: t, cfg: testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 1)}
	n.cfg.History = history.Retention{DenialsMiB: 1}
	n.Node = start(t, n.cfg)
	leaderOf(t, n.Node)
	other := licenseOf(1).(lease.InstallLicense)
	other.License.Tenant = "other"
	other.License.Entitlements[0].Serial = "2"
	n.apply(licenseOf(1))
	n.apply(other)

	var err error
	for i := 0; err == nil && i < 1000; i++ {
		c := checkoutOf(1)
		c.Items[0].Feature = "unlicensed"
		c.Session.ID = lease.SessionID{9, byte(i), byte(i >> 8)}
		_, err = n.Propose(t.Context(), c)
	}
	if !errors.Is(err, ErrOverloaded) || !strings.Contains(err.Error(), "history.denials_mib") || !strings.Contains(err.Error(), "unlicensed") {
		t.Fatalf("the flood ended with the error %v", err)
	}

	n.apply(checkoutOf(2))
	if _, err := n.Propose(t.Context(), checkoutOf(3)); !errors.Is(err, ErrOverloaded) {
		t.Errorf("a request for the taken seat: %v", err)
	}
	waiter := checkoutOf(3)
	waiter.Wait = time.Minute
	if applied, err := n.Propose(t.Context(), waiter); err != nil || applied.Reply.Place == nil {
		t.Errorf("a request that waits for the seat: %+v, %v", applied.Reply, err)
	}
	waiter.Wait = 0
	waiter.Session.Seq++
	if applied, err := n.Propose(t.Context(), waiter); err != nil || applied.Reply.Refusal.Reason != lease.NoSeats {
		t.Errorf("the last attempt of that request: %+v, %v", applied.Reply, err)
	}
}

func TestDiskAlarmsNameTheSizeOfTheHistoryAndItsSetting(t *testing.T) {
	t.Parallel()
	n := startLoggingNode(t, 50, true)
	n.freeMiB.Store(5)
	for _, fault := range []string{"its disk is filling up", "its disk is nearly full"} {
		n.await(fault, func() bool {
			return strings.Contains(strings.Join(n.Alarms(), "\n"), fault+"; the usage history takes about 1 MiB, and lowering history.usage_mib")
		})
	}
}
