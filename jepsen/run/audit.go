package run

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// readApplied converts the output of "seatkeeper debug log" to a history.Audit. A last line without a newline is
// ignored, because the node may have been killed while writing it.
func readApplied(r io.Reader, node string) (*history.Audit, error) {
	audit := &history.Audit{Node: node}
	in := bufio.NewReaderSize(r, 1<<20)
	for n := 1; ; n++ {
		line, err := in.ReadBytes('\n')
		if err == io.EOF {
			return audit, nil
		}
		if err != nil {
			return nil, err
		}
		entry, err := parseEntry(line)
		if err != nil {
			return nil, fmt.Errorf("applied log of %s, line %d: %w", node, n, err)
		}
		if entry != nil {
			audit.Entries = append(audit.Entries, *entry)
		}
	}
}

// parseEntry decodes one line of "seatkeeper debug log" output. The result is nil if the line is not a log entry.
func parseEntry(line []byte) (*history.Entry, error) {
	var fields map[string]any
	if err := json.Unmarshal(line, &fields); err != nil {
		return nil, err
	}
	text, err := json.Marshal(convertEntry(fields))
	if err != nil {
		return nil, err
	}
	var entry *history.Entry
	err = json.Unmarshal(text, &entry)
	return entry, err
}

// whole returns a node's complete log. The node's final log on disk lacks the entries that were compacted into a
// snapshot, so whole takes those entries from the audit log that the node wrote while running. Entries after the
// snapshot come only from the final log, which shows what was durable. Any hash mismatch between the two logs is
// recorded.
func whole(final, reported *history.Audit) *history.Audit {
	if len(final.Entries) == 0 {
		return final
	}
	list := once(reported).Entries
	markHashMismatches(final.Entries, list)
	begins := final.Entries[0].Index
	if !final.Entries[0].Snapshot {
		return final
	}
	before := slices.DeleteFunc(list, func(e history.Entry) bool { return e.Index > begins })
	return &history.Audit{Node: final.Node, Entries: append(before, final.Entries...)}
}

// recovered adds a disaster recovery to a node's audit log. The added entries are those that the node had not yet
// applied when it was killed for the recovery. One more record describes the state that the node reported when it
// restarted at the given index.
func recovered(reported, was *history.Audit, index uint64) *history.Audit {
	list := slices.Clone(reported.Entries)
	for _, e := range was.Entries {
		if !e.Snapshot {
			e.Uncertain = false
			list = append(list, e)
		}
	}
	at := slices.IndexFunc(reported.Entries, func(e history.Entry) bool { return e.Snapshot && e.Index == index })
	if at >= 0 {
		e := reported.Entries[at]
		e.Snapshot, e.Recovered = false, true
		list = append(list, e)
	}
	return &history.Audit{Node: reported.Node, Entries: list}
}

// markHashMismatches marks each entry whose hash in the audit log differs from its hash in the replayed log. Entries
// that differ in more than the hash are skipped. Those entries were lost by a disk that ignored fsync, and new entries
// took their indexes.
func markHashMismatches(final, reported []history.Entry) {
	at := map[uint64]*history.Entry{}
	for i := range final {
		if e := &final[i]; !e.Snapshot && !e.Stale {
			at[e.Index] = e
		}
	}
	for i := range reported {
		x := &reported[i]
		e := at[x.Index]
		if e != nil && !x.Stale && x.Term == e.Term && x.NowNS == e.NowNS && len(x.Commands) == len(e.Commands) && x.Hash != e.Hash {
			e.Told = x.Hash
		}
	}
}

// once removes the duplicate entries that a node reported after a restart. A duplicate with a different hash is kept,
// so that the checkers see the mismatch.
func once(reported *history.Audit) *history.Audit {
	seen := map[uint64]string{}
	var list []history.Entry
	for _, e := range reported.Entries {
		if hash, again := seen[e.Index]; e.Snapshot || again && hash == e.Hash {
			continue
		}
		seen[e.Index] = e.Hash
		list = append(list, e)
	}
	slices.SortStableFunc(list, func(a, b history.Entry) int { return cmp.Compare(a.Index, b.Index) })
	return &history.Audit{Node: reported.Node, Entries: list}
}

// convertEntry converts one line of "seatkeeper debug log" output to the format of history.Entry. The result is nil if
// the line is not a log entry.
func convertEntry(e map[string]any) map[string]any {
	if s, ok := e["snapshot"].(map[string]any); ok {
		return map[string]any{"snapshot": true, "index": s["index"], "term": s["term"], "epoch": s["epoch"], "now_ns": s["now_ns"],
			"calendar_ms": s["calendar_ms"], "hash": e["hash"]}
	}
	if e["index"] == nil {
		return nil
	}
	// The server reports the proposer's wall clock as calendar_ms.
	e["wall_ms"] = e["calendar_ms"]
	delete(e, "calendar_ms")
	if e["lead"] != nil {
		delete(e, "epoch") // a new leader's first entry starts a new epoch
	}
	commands, _ := e["commands"].([]any)
	for _, c := range commands {
		if m, ok := c.(map[string]any); ok {
			convertCommand(m)
		}
	}
	return e
}

func convertCommand(c map[string]any) {
	if p, ok := c["principal"].(map[string]any); ok {
		for _, key := range []string{"user", "host", "display", "vendor_defined"} {
			if v, ok := p[key]; ok {
				c[key] = v
			}
		}
		delete(c, "principal")
	}
	switch refs, _ := c["refs"].([]any); c["kind"] {
	case history.KindExpire:
		if len(refs) == 1 {
			if r, ok := refs[0].(map[string]any); ok {
				c["id"], c["token"] = r["id"], r["token"]
			}
		}
		delete(c, "refs")
	case history.KindRemove:
		if l, ok := c["licence"].(map[string]any); ok {
			c["licence_id"] = l["id"]
			if v, ok := l["vendor"]; ok {
				c["licence_vendor"] = v
			}
		}
		delete(c, "licence")
	case history.KindInstall:
		if l, ok := c["licence"].(map[string]any); ok {
			convertLicense(l)
		}
	}
	if n, ok := c["reason"].(float64); ok {
		c["reason"] = releaseName(int(n))
	}
}

// releaseName returns the API's name for a numeric release reason. Only the reasons that a client can request have
// names here.
func releaseName(n int) string {
	switch n {
	case 1:
		return "normal"
	case 2:
		return "client_exit"
	case 5:
		return "linger_over"
	}
	return fmt.Sprintf("release_%d", n)
}

// shareLetters holds one letter for each bit in the mask of a share rule: user, host, display and vendor-defined.
const shareLetters = "uhdv"

func convertLicense(l map[string]any) {
	list, _ := l["entitlements"].([]any)
	for _, x := range list {
		e, ok := x.(map[string]any)
		if !ok {
			continue
		}
		if mask, ok := e["share_by"].(float64); ok {
			letters := ""
			for i, letter := range shareLetters {
				if int(mask)&(1<<i) != 0 {
					letters += string(letter)
				}
			}
			e["share_by"] = letters
		}
		e["share_max"] = e["share_max_sessions"]
		delete(e, "share_max_sessions")
	}
}
