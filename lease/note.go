package lease

import (
	"cmp"
	"slices"
	"time"
	"unicode/utf8"
)

// Limits of notes. Every snapshot contains all notes, and these limits keep their total size below 40 MiB.
const (
	MaxNoteKey  = 256
	MaxNoteText = 2048
	// MaxNotes is the limit for one tenant. MaxAllNotes is the limit for all tenants together. Notes that belong to the
	// cluster itself do not have to fit under MaxAllNotes, so that tenants cannot crowd them out.
	MaxNotes    = 1024
	MaxAllNotes = 12 * MaxNotes
	// MaxNoteTime is longer than a year, so that a note can last as long as an annual license.
	MaxNoteTime = 400 * 24 * time.Hour
)

// Note is a short text that the cluster replicates for other components and that has no effect on licensing.
// For example, a note can record that a warning was silenced or that a notification was sent.
type Note struct {
	// Tenant is empty for a note that belongs to the cluster itself.
	Tenant, Key, Text, Author string
}

// SetNote stores a note and replaces any note with the same tenant and key. Keep is how long the note
// is stored. If Keep is 0, the existing note is removed.
type SetNote struct {
	Note
	Keep time.Duration
}

func (SetNote) isCommand() {}

// NoteRecord is a note and the time at which it expires.
type NoteRecord struct {
	Note
	Until Time
}

func compareNotes(x *NoteRecord, y Note) int {
	return cmp.Or(cmp.Compare(x.Tenant, y.Tenant), cmp.Compare(x.Key, y.Key))
}

// Check refuses a note that exceeds the limits.
func (c SetNote) Check() *Refusal {
	switch {
	case c.Key == "" || len(c.Key) > MaxNoteKey:
		return refuse(Invalid, "the key of a note must be 1 to %d bytes long", MaxNoteKey)
	case len(c.Text) > MaxNoteText:
		return refuse(Invalid, "the note is %d bytes long, but the limit is %d", len(c.Text), MaxNoteText)
	case c.Keep < 0 || c.Keep > MaxNoteTime:
		return refuse(Invalid, "a note can be kept for at most %d days", MaxNoteTime/(24*time.Hour))
	case !utf8.ValidString(c.Key) || !utf8.ValidString(c.Text):
		return refuse(Invalid, "the note is not valid UTF-8")
	}
	return checkName("tenant", c.Tenant, true)
}

// setNote stores or removes a note, and also deletes all expired notes. Readers skip expired notes that have not been
// deleted yet.
func (ld *Ledger) setNote(c SetNote) Reply {
	if refusal := c.Check(); refusal != nil {
		return Reply{Refusal: refusal}
	}
	var kept []*NoteRecord
	ofTenant := 0
	for _, n := range ld.notes {
		if n.Until > ld.Now() && compareNotes(n, c.Note) != 0 {
			kept = append(kept, n)
			if n.Tenant == c.Tenant {
				ofTenant++
			}
		}
	}
	if c.Keep > 0 {
		if ofTenant >= MaxNotes || c.Tenant != "" && len(kept) >= MaxAllNotes {
			return Reply{Refusal: refuse(Invalid, "the limit of %d notes per tenant or %d per cluster has been reached; remove a note first", MaxNotes, MaxAllNotes)}
		}
		at, _ := slices.BinarySearchFunc(kept, c.Note, compareNotes)
		kept = slices.Insert(kept, at, &NoteRecord{c.Note, ld.Now().Add(c.Keep)})
	}
	ld.notes = kept
	if ld.applies(mirrorsHaveRecords) {
		ld.followLegacyNote(c)
	}
	return Reply{}
}

// Notes returns the notes of a tenant, sorted by key.
func (ld *Ledger) Notes(tenant string) (list []NoteRecord) {
	from, _ := slices.BinarySearchFunc(ld.notes, Note{Tenant: tenant}, compareNotes)
	for _, n := range ld.notes[from:] {
		if n.Tenant != tenant {
			break
		}
		if n.Until > ld.Now() {
			list = append(list, *n)
		}
	}
	return list
}

// Note returns the tenant's note with the given key.
func (ld *Ledger) Note(tenant, key string) (Note, bool) {
	at, found := slices.BinarySearchFunc(ld.notes, Note{Tenant: tenant, Key: key}, compareNotes)
	if !found || ld.notes[at].Until <= ld.Now() {
		return Note{}, false
	}
	return ld.notes[at].Note, true
}

// moveNotes adjusts the expiry of all notes when a restore changes the cluster time. Each note keeps the time that it
// had left.
func (ld *Ledger) moveNotes(by Time) {
	ld.notes = slices.Clone(ld.notes)
	for i, n := range ld.notes {
		ld.notes[i] = &NoteRecord{n.Note, n.Until + by}
	}
}
