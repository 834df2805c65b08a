package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/seatkeeper/seatkeeper/internal/fileio"
)

// mountNote records where the data directory's disk is mounted. If that disk is not mounted, the empty mount point
// looks like the data directory of a new node. The node would then bootstrap a second cluster or join as a new member.
// Only a file on another disk can reveal that the mount is missing.

type mountNote struct {
	DataDir    string `json:"data_dir"`
	MountPoint string `json:"mount_point"`
}

// NoteMount records the data directory's mount point in a separate file. The note argument is the path of that file.
// Nothing is recorded if the data directory is on the root file system, or on the same file system as the note file.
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

// CheckMount returns an error if the disk that NoteMount recorded is not mounted. The check fails even if there is data
// under the unmounted mount point, because the data may be an old copy.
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
		return fmt.Errorf("%s cannot be read (%w): make sure that the disk of %s is mounted, then delete this file", note, fileio.WithoutPath(err), dir)
	}
	if was.DataDir == dir && mountPointOf(was.MountPoint) != was.MountPoint {
		return fmt.Errorf("no disk is mounted at %s, which held data directory %s: mount the disk, or delete %s if the data has moved or is lost",
			was.MountPoint, dir, note)
	}
	return nil
}

// mountPointOf returns the mount point of the file system that contains dir. The result is "" if dir is on the root
// file system or does not exist.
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
