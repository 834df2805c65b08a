package history

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func openFiles() (paths []string) {
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if path, err := os.Readlink(link); err == nil && filepath.IsAbs(path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// SQLite must not need a temporary file, because a container may have no writable directory other than the data directory.
func TestALargeSubqueryNeedsNoTemporaryFile(t *testing.T) {
	c, err := openConn(filepath.Join(t.TempDir(), "test.db"), "rwc")
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	err = c.run(`CREATE TABLE names AS
		WITH RECURSIVE ids(id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids LIMIT 20000) SELECT printf('%0500d', id) AS name FROM ids`)
	before := openFiles()
	err = errors.Join(err, c.each("SELECT 1 FROM names WHERE +name IN (SELECT name FROM names)", nil, func(row) error {
		for _, path := range openFiles() {
			if !slices.Contains(before, path) {
				t.Errorf("SQLite opened %s", path)
			}
		}
		return errStop
	}))
	if err != nil {
		t.Fatal(err)
	}
}
