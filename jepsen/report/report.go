package report

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// Extra holds optional information for the report, in addition to the run and its verdicts.
type Extra struct {
	// Dir is the run's directory. The report reads nemesis.jsonl from this directory and lists the directory's files.
	Dir string
	// Repeat is the command that repeats the run. If Repeat is empty, the report derives the command from the run's
	// parameters.
	Repeat string
	// Parameters are additional settings, which the report shows after the settings from test.json.
	Parameters []Parameter
	// Problem describes a failure of the run itself, such as "the history is malformed".
	Problem string
}

// Parameter is one setting of a run.
type Parameter struct{ Name, Value string }

// WriteFile writes the report to index.html in the run's directory. An existing report is replaced atomically.
func WriteFile(dir string, r *checker.Run, rep *checker.Report, x Extra) error {
	x.Dir = dir
	var b bytes.Buffer
	if err := Write(&b, r, rep, x); err != nil {
		return err
	}
	name := filepath.Join(dir, fileName)
	if err := os.WriteFile(name+".new", b.Bytes(), 0o644); err != nil {
		return err
	}
	return os.Rename(name+".new", name)
}

// Write writes the report of a run to w. The run may lack operations, audit logs or verdicts. If the history is
// malformed, only the run's Ops field needs to be set.
func Write(w io.Writer, r *checker.Run, rep *checker.Report, x Extra) error {
	if r == nil {
		r = &checker.Run{}
	}
	if rep == nil {
		rep = &checker.Report{Result: checker.Unknown}
	}
	if r.End == 0 && len(r.Ops) > 0 {
		c := *r
		for i := range c.Ops {
			c.End = max(c.End, c.Ops[i].Time)
		}
		r = &c
	}
	notes, err := readNemesis(x.Dir)
	if err != nil {
		return err
	}
	return pageTemplate.Execute(w, makeView(r, rep, x, notes))
}

// nemesisNotes holds the records in nemesis.jsonl that are not also in the history.
type nemesisNotes struct {
	changes []change
	notes   []noteLine
}

type noteLine struct {
	at   int64
	text string
}

// maxNotes limits the notes that are shown.
const maxNotes = 200

// readNemesis reads the leader changes and notes from nemesis.jsonl. A missing file is not an error.
func readNemesis(dir string) (n nemesisNotes, err error) {
	if dir == "" {
		return n, nil
	}
	data, err := os.ReadFile(filepath.Join(dir, "nemesis.jsonl"))
	if os.IsNotExist(err) {
		return n, nil
	}
	if err != nil {
		return n, err
	}
	type event struct {
		At     int64  `json:"at"`
		Leader string `json:"leader"`
		Term   uint64 `json:"term"`
		Note   string `json:"note"`
	}
	events, err := history.ReadLines[event](bytes.NewReader(data))
	if err != nil {
		return n, fmt.Errorf("nemesis.jsonl: %w", err)
	}
	for _, e := range events {
		switch {
		case e.Leader != "":
			n.changes = append(n.changes, change{e.At, e.Leader, e.Term})
		case e.Note != "" && len(n.notes) < maxNotes:
			n.notes = append(n.notes, noteLine{e.At, e.Note})
		}
	}
	return n, nil
}
