//go:build nextversion

package fsm_test

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A command that exists only in the next log version must require that version, and must survive encoding and decoding.
func TestCommandOfTheNextLogVersionSurvivesEncodingAndDecoding(t *testing.T) {
	note := fsm.Note{Text: "hello"}
	e, err := fsm.EncodeCommand(note)
	if err != nil {
		t.Fatal(err)
	}
	if got := e.Needs(); got != fsm.LatestVersion {
		t.Errorf("needs log version %d, want %d", got, fsm.LatestVersion)
	}
	data, err := fsm.EncodeBatch(1, 2, 3, []lease.Command{note})
	if err != nil {
		t.Fatal(err)
	}
	entry, err := fsm.Decode(data)
	if err != nil {
		t.Fatal(err)
	}
	if got := fsm.FromCommand(entry.Commands[0]); got != lease.Command(note) {
		t.Errorf("%+v is read as %+v", note, got)
	}
}
