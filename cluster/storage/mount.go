package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// A mount point without its disk looks like the data directory of a new node, which would found a
// second cluster or join as another member. Only a note on another disk can show the difference.

type mountNote struct {
	DataDir    string `json:"data_dir"`
	MountPoint string `json:"mount_point"`
}

// NoteMount writes to the file note where the disk of a data directory is mounted, unless that is
// the root or the note's own disk.
func NoteMount(note, dir string) error {
	point := mountPointOf(dir)
	if point == "" || sameDevice(dir, filepath.Dir(note)) {
		return nil
	}
	text, err := json.Marshal(mountNote{DataDir: dir, MountPoint: point})
	if err != nil {
		return err
	}
	return writeSynced(note, string(text)+"\n")
}

// CheckMount returns an error while the disk that NoteMount saw is missing. Data under the bare
// mount point make no difference: they may be an old copy.
func CheckMount(note, dir string) error {
	text, err := os.ReadFile(note)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var was mountNote
	if err == nil {
		err = json.Unmarshal(text, &was)
	}
	if err != nil {
		return fmt.Errorf("%s cannot be read (%w): make sure that the disk of %s is mounted, and delete the file", note, withoutPath(err), dir)
	}
	if was.DataDir == dir && mountPointOf(was.MountPoint) != was.MountPoint {
		return fmt.Errorf("no disk is mounted at %s, where data directory %s was: mount it, or delete %s if the data have moved or are lost", was.MountPoint, dir, note)
	}
	return nil
}

// mountPointOf returns where the file system of a directory begins; "" for the root, and for a
// directory that is not there.
func mountPointOf(dir string) string {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if !sameDevice(dir, filepath.Dir(dir)) {
			return dir
		}
	}
	return ""
}
