package client

import (
	"os"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/offline"
)

func TestBorrowedSeatIsNotReturnedWhileAnotherProgramUsesIt(t *testing.T) {
	l, c := newLender(t)
	dir := t.TempDir()
	two, err := c.Borrow(t.Context(), BorrowConfig{Item: Item{Feature: "cad", Count: 2}, For: time.Hour, Folder: dir})
	if err != nil {
		t.Fatal(err)
	}
	two.Release()
	use := func() *BorrowedSeat {
		t.Helper()
		s, err := FindBorrowed(dir, cad(), Here(""))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	wantRefused := func(s *BorrowedSeat) {
		t.Helper()
		if err := c.ReturnBorrowed(t.Context(), s); offline.CodeOf(err) != offline.InUse || len(l.returned) > 0 {
			t.Fatalf("%v, and %d seats were returned", err, len(l.returned))
		}
	}
	first := use()
	wantRefused(loadSeatAt(t, dir, time.Now()))
	second := use() // the refused return has left no lock
	wantRefused(second)
	if !second.Valid() || first.reload(Here("")) != nil {
		t.Error("a refused return made the seat invalid")
	}
	_ = first.Close()
	if err := c.ReturnBorrowed(t.Context(), second); err != nil || second.Valid() {
		t.Errorf("the only user of the seat returned it: valid %v, error %v", second.Valid(), err)
	}
}

func TestProgramThatStartsDuringAReturnDoesNotGetTheSeat(t *testing.T) {
	_, c := newLender(t)
	dir := t.TempDir()
	seat := mustBorrow(t, c, dir)
	starting := loadSeatAt(t, dir, time.Now().Add(time.Minute))
	listing := loadSeatAt(t, dir, time.Now().Add(time.Minute))
	if err := c.ReturnBorrowed(t.Context(), seat); err != nil {
		t.Fatal(err)
	}
	if err := starting.verifyAndUse(Here(""), 1); offline.CodeOf(err) != offline.Expired || starting.Valid() {
		t.Errorf("valid %v, error %v", starting.Valid(), err)
	}
	_ = listing.Verify(Here(""))
	if _, err := os.Stat(seat.Path()); err == nil {
		t.Error("the file of the returned seat was created again")
	}
}
