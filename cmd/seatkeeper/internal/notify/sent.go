package notify

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

const sentPrefix = "notified/"

// A sentSet remembers the alarms that have had a one-time notification, so that no leader sends it again. It has the text of
// up to 256 notes by their keys. A text lists short digests of alarms, each followed by a space. That is room for about
// 40,000 alarms. Beyond that number, even critical alarms appear only in a summary.
type sentSet map[string]string

// sentEntry returns the note and the digest that stand for the notification with the given key.
func sentEntry(key string) (note, entry string) {
	hex := strings.TrimPrefix(key, notePrefix)
	return sentPrefix + hex[:2], hex[2:12] + " "
}

func (s sentSet) has(key string) bool {
	note, entry := sentEntry(key)
	return strings.Contains(s[note], entry)
}

func (s sentSet) hasRoomFor(key string) bool {
	note, entry := sentEntry(key)
	return len(s[note])+len(entry) <= lease.MaxNoteText
}

// rememberSent adds a notification to the set, unless it is already there or the set is full.
func (n *Notifier) rememberSent(ctx context.Context, sent sentSet, key string) error {
	if sent.has(key) || !sent.hasRoomFor(key) {
		return nil
	}
	note, entry := sentEntry(key)
	sent[note] += entry
	return n.setNote(ctx, note, sent[note], lease.MaxNoteTime)
}

// forgetSent removes the alarms that have been gone long enough from the set. The keys are those of the active alarms.
func (n *Notifier) forgetSent(ctx context.Context, sent sentSet, keys []string) error {
	absent := map[string]bool{}
	for note, text := range sent {
		for digest := range strings.FieldsSeq(text) {
			absent[note+digest+" "] = true
		}
	}
	for _, key := range keys {
		note, entry := sentEntry(key)
		delete(absent, note+entry)
	}
	n.sentGone = firstSeen(n.sentGone, slices.Collect(maps.Keys(absent)))
	for note, text := range sent {
		var kept strings.Builder
		for digest := range strings.FieldsSeq(text) {
			if since, gone := n.sentGone[note+digest+" "]; !gone || time.Since(since) < resolveAfter {
				kept.WriteString(digest + " ")
			}
		}
		if kept.Len() == len(text) {
			continue
		}
		keep := lease.MaxNoteTime
		if kept.Len() == 0 {
			keep = 0
		}
		sent[note] = kept.String()
		if err := n.setNote(ctx, note, sent[note], keep); err != nil {
			return err
		}
	}
	return nil
}
