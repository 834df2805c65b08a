package policyinput

import (
	"bytes"
	"errors"
	"os"
	"strconv"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/lease/policyfile"
)

// This file reads and updates the version that an exported policy file states.

// versionField matches the policy's version in the JSON or YAML output of "policy show". No other field has that name.
var versionField = lazyregexp.New(`(\bversion"?\s*:\s*"?)(\d+)`)

func exportOfText(src *policyfile.Source) *policyfile.Export {
	line, version := policyfile.FindHeader(src.Text)
	if line == "" {
		return nil
	}
	return &policyfile.Export{Version: version, Text: line, For: func(v uint64) string { return policyfile.Header(src.Policy.Tenant, v) }}
}

func exportOfOutput(data []byte) *policyfile.Export {
	match := versionField().FindStringSubmatch(plaintext.Unicode(data))
	if match == nil {
		return nil
	}
	version, _ := strconv.ParseUint(match[2], 10, 64) // the output has been parsed
	return &policyfile.Export{Version: version, Text: match[0], For: func(v uint64) string { return match[1] + strconv.FormatUint(v, 10) }}
}

// UpdateExport writes the version that a file has become into that file, so that its next edit can be applied too. All other
// bytes stay as they are. It ignores a pipe.
func UpdateExport(name string, export *policyfile.Export, version uint64) error {
	if info, err := os.Stat(name); name == "-" || version == export.Version || err != nil || !info.Mode().IsRegular() {
		return nil
	}
	file, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	data, err := fileio.ReadAtMost(file, policyfile.MaxBytes)
	if err != nil {
		return err
	}

	// An ASCII text in little-endian order also occurs in a big-endian file, one byte later.
	for _, e := range []encoding.Encoding{encoding.Nop, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)} {
		old, _ := e.NewEncoder().Bytes([]byte(export.Text)) // both texts are valid UTF-8
		next, _ := e.NewEncoder().Bytes([]byte(export.For(version)))
		if bytes.Contains(data, old) {
			data = bytes.Replace(data, old, next, 1)
			if _, err := file.WriteAt(data, 0); err != nil {
				return err
			}
			return file.Truncate(int64(len(data)))
		}
	}
	return errors.New("the file no longer states its old version")
}
