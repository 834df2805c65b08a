package main

import (
	"archive/tar"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
)

// inImage lists every file and directory in the image, with its mode and owner. The image has no shell, no dynamic
// loader, no other program and no setuid file.
var inImage = map[string]string{
	"etc/": "0755 0:0", "etc/group": "0644 0:0", "etc/passwd": "0644 0:0", "etc/seatkeeper/": "0755 0:0",
	"etc/ssl/": "0755 0:0", "etc/ssl/certs/": "0755 0:0", "etc/ssl/certs/ca-certificates.crt": "0644 0:0",
	"tmp/": "1777 0:0", "usr/": "0755 0:0", "usr/bin/": "0755 0:0", "usr/bin/seatkeeper": "0755 0:0",
	"usr/share/": "0755 0:0", "usr/share/doc/": "0755 0:0", "usr/share/doc/seatkeeper/": "0755 0:0", "usr/share/doc/seatkeeper/copyright": "0644 0:0",
	"var/": "0755 0:0", "var/lib/": "0755 0:0", "var/lib/seatkeeper/": "0700 65532:65532",
}

func TestImageContainsExactlyTheExpectedFiles(t *testing.T) {
	img, err := build([]byte("the program"), []byte("its licences"), "arm64", "v1.2.3")
	if err != nil {
		t.Fatal(err)
	}
	files := mutate.Extract(img)
	defer files.Close()
	got := map[string]string{}
	for r := tar.NewReader(files); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		name := strings.TrimSuffix(h.Name, "/")
		switch h.Typeflag {
		case tar.TypeDir:
			name += "/"
		case tar.TypeReg:
		default:
			t.Errorf("%s is neither a file nor a directory", h.Name)
		}
		got[name] = fmt.Sprintf("%04o %d:%d", h.Mode&0o7777, h.Uid, h.Gid)
		if !h.ModTime.Equal(epoch) {
			t.Errorf("%s has the timestamp %v: the build is not reproducible", h.Name, h.ModTime)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(inImage)) {
		if got[name] != inImage[name] {
			t.Errorf("%s is %q, want %q", name, got[name], inImage[name])
		}
		delete(got, name)
	}
	if len(got) > 0 {
		t.Errorf("the image contains unexpected files: %v", got)
	}
}

// The documentation, the Helm chart and the Compose file rely on these settings of the image.
func TestImageConfigMatchesTheDocumentation(t *testing.T) {
	img, err := build([]byte("the program"), []byte("its licences"), "arm64", "v1.2.3")
	if err != nil {
		t.Fatal(err)
	}
	f, err := img.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	c := f.Config
	got := fmt.Sprint(f.OS, " ", f.Architecture, " ", c.User, " ", c.Entrypoint, c.Cmd, c.Env, slices.Sorted(maps.Keys(c.ExposedPorts)),
		slices.Sorted(maps.Keys(c.Volumes)), c.StopSignal, " ", c.Healthcheck.Test, " ", c.Labels["org.opencontainers.image.version"])
	want := "linux arm64 65532:65532 [/usr/bin/seatkeeper] [server --config /etc/seatkeeper/seatkeeper.yaml] [PATH=/usr/bin] " +
		"[7800/tcp 7801/tcp 7802/tcp 7802/udp] [/var/lib/seatkeeper]SIGTERM [CMD /usr/bin/seatkeeper health --config /etc/seatkeeper/seatkeeper.yaml] v1.2.3"
	if got != want {
		t.Errorf("the image configuration is\n%s\nwant\n%s", got, want)
	}
	if !f.Created.Equal(epoch) {
		t.Errorf("the image has the creation time %v: the build is not reproducible", f.Created)
	}
}

func TestCABundleHasTheRootCertificatesThatCommonWebServicesUse(t *testing.T) {
	var names []string
	for block, rest := pem.Decode(caBundle()); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, cert.Subject.CommonName)
	}
	for _, want := range []string{"ISRG Root X1", "DigiCert Global Root G2", "GTS Root R1"} {
		if !slices.Contains(names, want) {
			t.Errorf("%s is not among the %d roots", want, len(names))
		}
	}
}
