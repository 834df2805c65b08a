package records

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
)

// The lines of an audit log form a hash chain. Each line ends with a "chain" field. The field holds a SHA-256 hash
// computed from the previous line's hash and the current line's other fields. Changing, removing or inserting a line
// changes all later hashes. An operator who keeps a copy of the newest hash elsewhere can therefore detect tampering.
// Apart from the "chain" field, all nodes write the same line for a given log entry.

// chainKey starts the last field of each line.
const chainKey = `,"chain":"`

// chain is one SHA-256 hash in the hash chain.
type chain [sha256.Size]byte

// next returns the next hash of the chain, computed from this hash and a line. The line
// must not include its newline.
func (c chain) next(line []byte) chain {
	h := sha256.New()
	h.Write(c[:])
	h.Write(line)
	return chain(h.Sum(nil))
}

// appendChained advances the hash chain by one line. The line is appended to the buffer with a "chain" field and a
// final newline.
func (c *chain) appendChained(buf, line []byte) []byte {
	*c = c.next(line)
	buf = append(append(buf, line[:len(line)-1]...), chainKey...)
	buf = hex.AppendEncode(buf, c[:])
	return append(buf, "\"}\n"...)
}

// cutChain splits a line into its chain hash and the JSON object without the chain field.
func cutChain(line []byte) (object []byte, c chain, ok bool) {
	line = bytes.TrimRight(line, "\r\n")
	at := len(line) - len(chainKey) - 2*sha256.Size - len(`"}`)
	if at < 1 || !bytes.HasPrefix(line[at:], []byte(chainKey)) || !bytes.HasSuffix(line, []byte(`"}`)) {
		return nil, c, false
	}
	if _, err := hex.Decode(c[:], line[at+len(chainKey):len(line)-2]); err != nil {
		return nil, c, false
	}
	return append(line[:at:at], '}'), c, true
}

// lastChain returns the chain hash of a file's last line, or the zero hash if there is none.
func lastChain(f *os.File) (chain, error) {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return chain{}, err
	}
	// The hash is at the end of the line, so it is enough to read the end of the file.
	end := make([]byte, min(info.Size(), int64(len(chainKey)+2*sha256.Size+len("x\"}\n"))))
	if _, err := f.ReadAt(end, info.Size()-int64(len(end))); err != nil {
		return chain{}, err
	}
	_, c, _ := cutChain(end)
	return c, nil
}

// AuditReport is the result of VerifyAudit.
type AuditReport struct {
	Lines, Entries int
	// First and Last are the log indexes of the first and the last entry.
	First, Last uint64
	// Chain is the chain hash of the last line. Hash is the state hash of the last entry, which is the same on all
	// nodes at a given index.
	Chain, Hash string
	// Dropped counts lines that the node could not write.
	Dropped int
}

// AuditError identifies a line of an audit log that failed verification.
type AuditError struct {
	Line int
	What string
}

func (e *AuditError) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.What) }

// VerifyAudit verifies that no line of an audit log was changed, removed or inserted, and that no entry appears with
// two different state hashes. If a callback is given, it receives the index and the JSON object of each entry, without
// the "chain" field. A last line without a newline is ignored, because it is still being written.
func VerifyAudit(in io.Reader, entry func(index uint64, object []byte) error) (r AuditReport, err error) {
	lines := bufio.NewReaderSize(in, 1<<20)
	var before chain
	hashes := map[uint64]string{}
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return r, nil
		}
		if err != nil {
			return r, err
		}
		r.Lines++
		bad := func(format string, args ...any) (AuditReport, error) {
			return r, &AuditError{r.Lines, fmt.Sprintf(format, args...)}
		}
		object, c, ok := cutChain(line)
		if !ok {
			return bad("the chain hash is missing: the line was modified, or was written by a different version")
		}
		if want := before.next(object); c != want {
			return bad("the chain hash does not match: this line or the previous one was modified, or lines are missing")
		}
		before = c
		r.Chain = hex.EncodeToString(c[:])
		var head struct {
			Index   uint64 `json:"index,string"`
			Hash    string `json:"hash"`
			Dropped int    `json:"dropped"`
		}
		if err := json.Unmarshal(object, &head); err != nil {
			return bad("not a valid JSON object: %v", err)
		}
		r.Dropped += head.Dropped
		if head.Index == 0 {
			continue
		}
		if known, again := hashes[head.Index]; again && known != head.Hash {
			return bad("entry %d appears earlier with a different state hash", head.Index)
		} else if !again {
			hashes[head.Index] = head.Hash
			r.Entries++
		}
		if r.First == 0 {
			r.First = head.Index
		}
		if head.Index >= r.Last {
			r.Last, r.Hash = head.Index, head.Hash
		}
		if entry != nil {
			if err := entry(head.Index, object); err != nil {
				return bad("%v", err)
			}
		}
	}
}
