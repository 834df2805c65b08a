package report

import (
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// fileName is the name of the report file.
const fileName = "index.html"

const (
	// maxFiles limits the number of listed files, and maxDepth limits the directory depth.
	maxFiles = 200
	maxDepth = 3
)

// rawFile is a file of the run that the report links to.
type rawFile struct {
	Name, Link, What, Size string
	rank                   int
}

// filesOf lists the files in the run's directory, except for keys and data files.
func filesOf(dir string) []rawFile {
	var list []rawFile
	if dir == "" {
		return nil
	}
	_ = filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil // skip anything that cannot be read
		}
		rel, err := filepath.Rel(dir, name)
		if err != nil {
			return nil
		}
		rel = filepath.ToSlash(rel)
		if d.IsDir() {
			if strings.Count(rel, "/") >= maxDepth-1 || rel == "clients" || rel == "licences" {
				return filepath.SkipDir
			}
			return nil
		}
		what, rank := describe(rel)
		if what == "" || !d.Type().IsRegular() {
			return nil
		}
		size := ""
		if info, err := d.Info(); err == nil {
			size = bytesText(info.Size())
		}
		list = append(list, rawFile{rel, link(rel), what, size, rank})
		return nil
	})
	slices.SortStableFunc(list, func(a, b rawFile) int { return a.rank - b.rank })
	return list[:min(len(list), maxFiles)]
}

// link returns a relative URL for a path. The path is escaped, so that a browser cannot mistake part of it for a URL
// scheme.
func link(rel string) string {
	parts := strings.Split(rel, "/")
	for i, p := range parts {
		parts[i] = url.PathEscape(p)
	}
	return "./" + strings.Join(parts, "/")
}

// describe returns a file's description and sort rank. The description is empty if the file should not be listed.
func describe(rel string) (what string, rank int) {
	base := path.Base(rel)
	if strings.HasPrefix(rel, "nodes/") {
		switch {
		case base == "log" || strings.HasSuffix(base, ".log"):
			return "the server's log output", 7
		case strings.HasPrefix(base, "config"):
			return "the node's configuration", 8
		case strings.HasSuffix(base, ".jsonl") || base == "audit.json":
			return "the node's raw report of the entries that it applied", 9
		}
		return "", 0
	}
	switch {
	case rel == fileName:
		return "", 0
	case base == "test.json":
		return "seed, parameters, versions, pools, limits", 1
	case base == "results.json":
		return "the verdicts", 2
	case base == "history.jsonl":
		return "all operations, one per line", 3
	case base == "nemesis.jsonl":
		return "the faults and their effects, and leader changes", 4
	case strings.HasPrefix(base, "audit-") && strings.HasSuffix(base, ".jsonl"):
		return "the log entries that the node applied", 5
	case strings.HasPrefix(base, "porcupine-") && strings.HasSuffix(base, ".html"):
		return "a visualization of operations that are not linearizable", 6
	case strings.HasSuffix(base, ".log") || strings.HasSuffix(base, ".html"):
		return "other output of the run", 10
	}
	return "", 0
}

func bytesText(n int64) string {
	switch {
	case n >= 1<<20:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	case n >= 1<<10:
		return fmt.Sprintf("%.0f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%d B", n)
}
