package lease_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func setNote(tenant, key, text string, keep time.Duration) lease.SetNote {
	return lease.SetNote{Note: lease.Note{Tenant: tenant, Key: key, Text: text}, Keep: keep}
}

func TestStoredNoteIsKeptUntilItIsReplacedRemovedOrExpired(t *testing.T) {
	w := newWorld(t)
	want := func(texts string) {
		t.Helper()
		got := ""
		for _, n := range w.Notes("lab") {
			got += n.Text
		}
		if got != texts {
			t.Fatalf("notes %q, want %q", got, texts)
		}
	}
	w.must(setNote("lab", "b", "1", time.Hour))
	w.must(setNote("lab", "a", "2", day))
	w.must(setNote("", "a", "the cluster's", day))
	want("21")
	w.must(setNote("lab", "a", "3", day))
	want("31")
	w.wait(time.Hour)
	want("3")
	if _, found := w.Note("lab", "b"); found {
		t.Error("an expired note was found")
	}
	older := newWorld(t)
	older.wait(30 * day)
	w.Resume(older.Ledger, false)
	want("3")
	w.must(setNote("lab", "a", "", 0))
	want("")
	if n, _ := w.Note("", "a"); n.Text != "the cluster's" {
		t.Errorf("the cluster's own note is %q", n.Text)
	}
}

func TestStoredNotesAreLimitedInSizeLifetimeAndNumber(t *testing.T) {
	w := newWorld(t)
	w.mustRefuse(lease.Invalid, setNote("lab", "", "", day))
	w.mustRefuse(lease.Invalid, setNote("lab", "a", strings.Repeat("x", lease.MaxNoteText+1), day))
	w.mustRefuse(lease.Invalid, setNote("lab", "a", "", lease.MaxNoteTime+1))
	for i := range lease.MaxNotes {
		w.must(setNote("lab", fmt.Sprint(i), "", day))
	}
	w.mustRefuse(lease.Invalid, setNote("lab", "one more", "", day))
	w.must(setNote("lab", "0", "replaced", day))
	w.must(setNote("other", "one more", "", day))
	w.wait(day)
	w.must(setNote("lab", "one more", "", day))
}
