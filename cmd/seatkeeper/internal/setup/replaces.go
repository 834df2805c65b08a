package setup

import (
	"os"
	"path/filepath"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
)

// replacesFile is the file in the data directory that names the dead member which the new node must replace. Only the
// first run of join contacts the cluster, so later runs read the member's ID from this file.
const replacesFile = "replaces"

// saveReplaced stores the ID of the member to replace, which is empty if there is none.
func saveReplaced(dataDir, id string) error {
	path := filepath.Join(dataDir, replacesFile)
	if id == "" && !exists(path) {
		return nil
	}
	return atomicfile.Write(path, []byte(id))
}

// replacedMember returns the ID of the member that the node must replace, or "" once the cluster has added the node.
func replacedMember(dataDir string) string {
	if _, err := storage.ReadTokens(dataDir); err == nil { // only a member receives the access tokens
		return ""
	}
	id, _ := os.ReadFile(filepath.Join(dataDir, replacesFile)) // usually there is no such file
	return string(id)
}
