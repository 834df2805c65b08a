package doctor

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// These size limits keep a support bundle small enough to send and stop it from filling a disk.
const (
	MaxBundlePart = 16 << 20
	MaxBundle     = 128 << 20
)

// A bundle holds the files collected for a support bundle, and an error for each file that could not be collected.
type bundle struct {
	mu     sync.Mutex
	Files  map[string][]byte
	Size   int
	Errors []string
}

// BundleManifest is the first file of a bundle.
type BundleManifest struct {
	// Made is the creation time in RFC 3339 format, and By is the version of the program that created the bundle.
	Made  string       `json:"made"`
	By    string       `json:"by"`
	From  string       `json:"from"`
	Nodes []string     `json:"nodes"`
	Files []bundleFile `json:"files"`
	// Errors lists the files that could not be collected, with the reasons.
	Errors []string `json:"errors"`
}

type bundleFile struct {
	Name   string `json:"name"`
	Size   int    `json:"size"`
	SHA256 string `json:"sha256"`
}

func NewBundle() *bundle { return &bundle{Files: map[string][]byte{}} }

// Add redacts secrets from a file and adds the file to the bundle. A file that would exceed a size limit is omitted.
func (b *bundle) Add(name string, data []byte) {
	if !isProfile(name) {
		data = scrub(data)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(data) > MaxBundlePart || b.Size+len(data) > MaxBundle {
		b.Errors = append(b.Errors, fmt.Sprintf("%s: omitted because its %d bytes exceed the size limit", name, len(data)))
		return
	}
	b.Files[name] = data
	b.Size += len(data)
}

func (b *bundle) addJSON(name string, v any) {
	data, err := cli.MarshalJSON(v)
	if err != nil {
		b.Missing(name, err)
		return
	}
	var out bytes.Buffer
	if json.Indent(&out, data, "", "  ") == nil {
		data = append(out.Bytes(), '\n')
	}
	b.Add(name, data)
}

// Missing records that a file could not be collected. A missing file is not fatal, because support bundles usually
// come from broken clusters.
func (b *bundle) Missing(name string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.Errors = append(b.Errors, name+": "+string(scrub([]byte(cli.OneLine(err.Error())))))
}

// Write writes the archive, which contains the manifest, checksums in the format of sha256sum -c, and the files.
func (b *bundle) Write(w io.Writer, folder string, nodes []string, now time.Time) error {
	m := BundleManifest{Made: now.UTC().Format(time.RFC3339), By: cli.BuildVersion(), From: config.OSHost(), Nodes: nodes, Errors: append([]string{}, b.Errors...)}
	slices.Sort(m.Errors)
	var sums strings.Builder
	for _, name := range sortedKeys(b.Files) {
		sum := sha256.Sum256(b.Files[name])
		m.Files = append(m.Files, bundleFile{name, len(b.Files[name]), hex.EncodeToString(sum[:])})
		fmt.Fprintf(&sums, "%x  %s\n", sum, name)
	}
	manifest, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	z := gzip.NewWriter(w)
	t := tar.NewWriter(z)
	put := func(name string, data []byte) error {
		h := &tar.Header{Name: folder + "/" + name, Mode: 0o600, Size: int64(len(data)), ModTime: now, Format: tar.FormatPAX}
		if err := t.WriteHeader(h); err != nil {
			return err
		}
		_, err := t.Write(data)
		return err
	}
	if err := put("manifest.json", append(manifest, '\n')); err != nil {
		return err
	}
	if err := put("SHA256SUMS", []byte(sums.String())); err != nil {
		return err
	}
	for _, name := range sortedKeys(b.Files) {
		if err := put(name, b.Files[name]); err != nil {
			return err
		}
	}
	if err := t.Close(); err != nil {
		return err
	}
	return z.Close()
}

func isProfile(name string) bool { return strings.HasSuffix(name, ".pb.gz") }

// secretPatterns match private keys, and common secrets such as passwords, which connection.Redact does not know. The
// collected files should contain no secrets, so redaction is only a second line of defense.
var secretPatterns = []func() *regexp.Regexp{
	lazyregexp.New(`(?i)bearer\s+[0-9A-Za-z._~+/=-]{8,}`),
	lazyregexp.New(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?-----END [A-Z ]*PRIVATE KEY-----`),
	lazyregexp.New(`PRIVATE\+KEY\+[^\s"]+`), // private signing keys
	lazyregexp.New(`(?i)("?(?:secret|password|passwd|session_secret)"?\s*[:=]\s*"?)[^\s",}]{8,}`),
}

// scrub redacts anything that looks like a secret.
func scrub(text []byte) []byte {
	text = []byte(connection.Redact(string(text)))
	for i, shape := range secretPatterns {
		with := "(removed)"
		if i == len(secretPatterns)-1 {
			with = "${1}(removed)"
		}
		text = shape().ReplaceAll(text, []byte(with))
	}
	return text
}
