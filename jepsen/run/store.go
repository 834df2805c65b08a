package run

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/history"
	page "github.com/seatkeeper/seatkeeper/jepsen/report"
)

// Names of the files of a run.
const (
	testFile    = "test.json"
	historyFile = "history.jsonl"
	nemesisFile = "nemesis.jsonl"
	resultsFile = "results.json"
)

func auditFile(node string) string { return "audit-" + node + ".jsonl" }

// writeJSON writes one value to a file of the run.
func writeJSON(dir, name string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, name), append(data, '\n'), 0o644)
}

// writeLines writes one value per line to a file of the run.
func writeLines[T any](dir, name string, list []T) error {
	f, err := os.Create(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	return errors.Join(history.WriteLines(f, list), f.Close())
}

// readLines reads a file that has one value per line.
func readLines[T any](path string) ([]T, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	list, err := history.ReadLines[T](f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Base(path), err)
	}
	return list, nil
}

// Judge checks a stored run, writes results.json and index.html, and returns the report. Judge returns an error if the
// run's files cannot be read or written.
func Judge(dir string) (*checker.Report, error) {
	r, err := load(dir)
	if err != nil {
		return nil, err
	}
	return judge(r, dir, nil)
}

// judge runs the named checkers, or all checkers if none are named.
func judge(r *checker.Run, dir string, only []string) (*checker.Report, error) {
	report := checker.Judge(r, checker.Options{Dir: dir, Only: only})
	return &report, errors.Join(writeJSON(dir, resultsFile, &report), page.WriteFile(dir, r, &report, page.Extra{Problem: r.LostNodes}))
}

// load reads the files of a run.
func load(dir string) (*checker.Run, error) {
	data, err := os.ReadFile(filepath.Join(dir, testFile))
	if err != nil {
		return nil, err
	}
	var test checker.Test
	if err := json.Unmarshal(data, &test); err != nil {
		return nil, fmt.Errorf("%s: %w", testFile, err)
	}
	ops, err := readLines[history.Op](filepath.Join(dir, historyFile))
	if err != nil {
		return nil, err
	}
	audits, err := readAudits(dir)
	if err != nil {
		return nil, err
	}
	return checker.NewRun(test, ops, audits)
}

func readAudits(dir string) ([]*history.Audit, error) {
	var audits []*history.Audit
	paths, err := filepath.Glob(filepath.Join(dir, auditFile("*")))
	for _, path := range paths {
		entries, err := readLines[history.Entry](path)
		if err != nil {
			return nil, err
		}
		node := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(path), "audit-"), ".jsonl")
		audits = append(audits, &history.Audit{Node: node, Entries: entries})
	}
	return audits, err
}

// freshDir creates the directory of a run, and fails if the directory already exists.
func freshDir(dir string) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	err := os.Mkdir(dir, 0o755)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already contains a run", dir)
	}
	return err
}
