// Command image builds the container image for a static seatkeeper binary without a container engine. The command
// writes a tarball that docker load, podman load and skopeo accept. The output is reproducible for the same binary and
// version. deploy/image/Dockerfile describes the same image for builds with a container engine.
package main

import (
	"archive/tar"
	"bytes"
	"debug/elf"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// uid is the user ID that the container runs as. Other images that run without root commonly use the same user ID.
const uid = 65532

// configFile is where the node's configuration file must be mounted.
const configFile = "/etc/seatkeeper/seatkeeper.yaml"

// Every file in the image has this fixed timestamp, so that the build is reproducible.
var epoch = time.Unix(0, 0).UTC()

func main() {
	binary := flag.String("binary", "", "path of the statically linked seatkeeper binary")
	licenses := flag.String("licenses", "", "file with the license texts of the linked libraries")
	arch := flag.String("arch", "", "target architecture: amd64 or arm64")
	version := flag.String("version", "", "version to use as the image tag")
	out := flag.String("out", "", "path of the tarball to write")
	flag.Parse()
	if err := write(*binary, *licenses, *arch, *version, *out); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func write(binary, licenses, arch, version, out string) error {
	tag, err := name.NewTag("seatkeeper:"+version, name.WeakValidation)
	if err != nil {
		return err
	}
	program, err := static(binary, arch)
	if err != nil {
		return err
	}
	texts, err := os.ReadFile(licenses)
	if err != nil {
		return err
	}
	img, err := build(program, texts, arch, version)
	if err != nil {
		return err
	}
	tmp := out + ".tmp"
	if err := tarball.WriteToFile(tmp, tag, img); err != nil {
		return err
	}
	if err := os.Rename(tmp, out); err != nil {
		return err
	}
	digest, err := img.Digest()
	if err != nil {
		return err
	}
	fmt.Printf("%s: %s %s\n", out, tag.String(), digest)
	return nil
}

// The static function reads the binary and checks that it is statically linked. A dynamically linked binary could not
// run, because the image has no dynamic loader.
func static(path, arch string) ([]byte, error) {
	program, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	f, err := elf.NewFile(bytes.NewReader(program))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	machines := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}
	if want, ok := machines[arch]; !ok || f.Machine != want {
		return nil, fmt.Errorf("%s is built for %v, not for %s", path, f.Machine, arch)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP || p.Type == elf.PT_DYNAMIC {
			return nil, fmt.Errorf("%s is not static: build it with CGO_ENABLED=0", path)
		}
	}
	return program, nil
}

// The build function creates an image with one layer and a runtime configuration.
func build(program, licenses []byte, arch, version string) (v1.Image, error) {
	files, err := layer(program, licenses)
	if err != nil {
		return nil, err
	}
	l, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil })
	if err != nil {
		return nil, err
	}
	img, err := mutate.AppendLayers(empty.Image, l)
	if err != nil {
		return nil, err
	}
	return mutate.ConfigFile(img, config(img, arch, version))
}

func config(img v1.Image, arch, version string) *v1.ConfigFile {
	c, err := img.ConfigFile()
	if err != nil {
		panic(err) // cannot happen for an in-memory image
	}
	c = c.DeepCopy()
	c.OS, c.Architecture, c.Created = "linux", arch, v1.Time{Time: epoch}
	c.History = []v1.History{{Created: v1.Time{Time: epoch}, CreatedBy: "make image"}}
	c.Config = v1.Config{
		User:         fmt.Sprintf("%d:%d", uid, uid),
		Entrypoint:   []string{"/usr/bin/seatkeeper"},
		Cmd:          []string{"server", "--config", configFile},
		Env:          []string{"PATH=/usr/bin"},
		ExposedPorts: map[string]struct{}{"7800/tcp": {}, "7801/tcp": {}, "7802/tcp": {}, "7802/udp": {}},
		Volumes:      map[string]struct{}{"/var/lib/seatkeeper": {}},
		StopSignal:   "SIGTERM",
		Healthcheck: &v1.HealthConfig{Test: []string{"CMD", "/usr/bin/seatkeeper", "health", "--config", configFile},
			Interval: 10 * time.Second, Timeout: 5 * time.Second, StartPeriod: time.Minute, Retries: 3},
		Labels: map[string]string{
			"org.opencontainers.image.title":   "seatkeeper",
			"org.opencontainers.image.version": version,
			"org.opencontainers.image.source":  "https://github.com/seatkeeper/seatkeeper",
		},
	}
	return c
}

// caBundle returns Mozilla's root certificates in PEM form. They come from a Go module instead of the build host, so
// that the image is reproducible. Roots that Mozilla trusts only with constraints are left out, because a PEM file cannot
// express those constraints.
func caBundle() []byte {
	text := []byte("# Root certificates from Mozilla's NSS, under the Mozilla Public License 2.0 (https://mozilla.org/MPL/2.0/).\n")
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}

// The layer function returns the image's file system as a tar archive. The archive contains the binary, the server's
// user account, the public CA certificates and the directories that the server may write to.
func layer(program, licenses []byte) ([]byte, error) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	var errs []error
	dir := func(path string, mode int64, owner int) {
		errs = append(errs, w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: path + "/", Mode: mode, Uid: owner, Gid: owner, ModTime: epoch, Format: tar.FormatPAX}))
	}
	file := func(path string, mode int64, content []byte) {
		errs = append(errs, w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: path, Mode: mode, Size: int64(len(content)), ModTime: epoch, Format: tar.FormatPAX}))
		_, err := w.Write(content)
		errs = append(errs, err)
	}
	dir("etc", 0o755, 0)
	file("etc/group", 0o644, fmt.Appendf(nil, "seatkeeper:x:%d:\n", uid))
	file("etc/passwd", 0o644, fmt.Appendf(nil, "seatkeeper:x:%d:%d::/var/lib/seatkeeper:/sbin/nologin\n", uid, uid))
	dir("etc/seatkeeper", 0o755, 0)
	dir("etc/ssl", 0o755, 0)
	dir("etc/ssl/certs", 0o755, 0)
	file("etc/ssl/certs/ca-certificates.crt", 0o644, caBundle())
	dir("tmp", 0o1777, 0)
	dir("usr", 0o755, 0)
	dir("usr/bin", 0o755, 0)
	file("usr/bin/seatkeeper", 0o755, program)
	dir("usr/share", 0o755, 0)
	dir("usr/share/doc", 0o755, 0)
	dir("usr/share/doc/seatkeeper", 0o755, 0)
	file("usr/share/doc/seatkeeper/copyright", 0o644, licenses)
	dir("var", 0o755, 0)
	dir("var/lib", 0o755, 0)
	// A new volume inherits its owner and mode from this directory.
	dir("var/lib/seatkeeper", 0o700, uid)
	errs = append(errs, w.Close())
	return out.Bytes(), errors.Join(errs...)
}
