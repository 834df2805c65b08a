// Package backupfile reads and writes backup files, which hold the replicated state, the usage history, or both.
//
// A file of format 1 is a backup of the state as package fsm writes it. A file of format 2 also has usage history:
//
//	"SKBACKUP"
//	4 bytes     length of the header, big endian
//	header      JSON, as in format 1
//	frame       the manifest (JSON)
//	frames      a file of format 1, or nothing
//	frames      chunks of usage history
//	frame       a description of that history (JSON)
//	32 bytes    SHA-256 of all preceding bytes
//
// Package history defines frames and chunks. The state comes first, so that a restore can import the history as it
// arrives, without a size limit or a temporary file.
package backupfile

import (
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
)

const (
	magic         = "SKBACKUP"
	historyFormat = 2
	maxHeader     = 64 << 10
	// HistoryVersion is the first log version in which all nodes can restore format 2.
	HistoryVersion = 5
)

// File describes a backup file.
type File struct {
	Header fsm.BackupHeader
	Manifest
	// History is nil if the file has format 1.
	History *History
	// Sum is the checksum at the end of the file.
	Sum [32]byte
}

// Manifest says what belongs to a backup.
type Manifest struct {
	// HasState is false if the file has only usage history.
	HasState bool `json:"state"`
	// DayFiles names the files that hold the rest of the history; see DayFile.
	DayFiles []string `json:"day_files,omitempty"`
}

// History describes the usage history of a backup.
type History struct {
	// From and To are the period that the history spans, including the day files.
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to,omitzero"`
	// Gaps is the number of periods for which the node lacked usage records.
	Gaps int `json:"gaps"`
	// Error says why the history is cut short, if it is. The state is complete even then.
	Error string `json:"error,omitempty"`
}
