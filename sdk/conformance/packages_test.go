package conformance_test

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// openPackage returns the contents of a package that "make sdk" has built.
func openPackage(t *testing.T, pattern string) fs.FS {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("../../bin/clients", pattern))
	if err != nil || len(files) == 0 {
		t.Fatalf("no package matches %s (%v)", pattern, err)
	}
	file := files[0]
	switch filepath.Ext(file) {
	case "":
		return os.DirFS(file)
	case ".tgz":
		directory := t.TempDir()
		must(t, exec.Command("tar", "--extract", "--file", file, "--directory", directory).Run())
		return os.DirFS(directory)
	}
	archive, err := zip.OpenReader(file)
	must(t, err)
	t.Cleanup(func() { archive.Close() })
	return archive
}

func wantCopy(t *testing.T, contents fs.FS, name, source string) {
	t.Helper()
	want, err := os.ReadFile(source)
	must(t, err)
	if got, err := fs.ReadFile(contents, name); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the package has no copy of %s as %s (%v)", source, name, err)
	}
}

func TestEveryPackageContainsItsREADME(t *testing.T) {
	t.Parallel()
	for _, p := range []struct{ language, pattern, readme string }{
		{"c", native, "README.md"},
		{"python", "seatkeeper-*.whl", "seatkeeper/README.md"},
		{"node", "seatkeeper-*.tgz", "package/README.md"},
		{"java", "seatkeeper-*.jar", "README.md"},
		{"dotnet", "Seatkeeper.*.nupkg", "README.md"},
	} {
		t.Run(p.language, func(t *testing.T) {
			wantCopy(t, openPackage(t, p.pattern), p.readme, filepath.Join("..", p.language, "README.md"))
		})
	}
}

func TestJavaSourcesAreShipped(t *testing.T) {
	t.Parallel()
	const root = "../java/src/main/java"
	archive := openPackage(t, "seatkeeper-*-java-sources.zip")
	sources, err := fs.Glob(os.DirFS(root), "io/github/seatkeeper/*.java")
	if err != nil || len(sources) == 0 {
		t.Fatalf("no sources in %s (%v)", root, err)
	}
	for _, name := range sources {
		wantCopy(t, archive, name, filepath.Join(root, name))
	}
}

// If javac finds the SDK's sources on the class path, it compiles them into the program, where they hide a newer jar.
func TestJavaProgramGetsNoCopyOfTheSDKsClasses(t *testing.T) {
	t.Parallel()
	program := install(t, language{name: "java", platform: native})
	copies, err := fs.Glob(os.DirFS(program), "io/github/seatkeeper/*")
	if err != nil || len(copies) > 0 {
		t.Errorf("the program's directory has %v (%v)", copies, err)
	}
}

// A bundler moves the package's JavaScript into the program's directory, and leaves the native library behind.
func TestBundledNodeProgramIsToldWhichFileIsMissing(t *testing.T) {
	t.Parallel()
	scripts, err := fs.Sub(openPackage(t, "seatkeeper-*.tgz"), "package/dist")
	must(t, err)
	program := t.TempDir()
	must(t, os.CopyFS(filepath.Join(program, "out"), scripts))
	const load = "try { require(process.argv[1]) } catch (error) { console.log(error.message) }"
	out, err := exec.Command("node", "--eval", load, filepath.Join(program, "out")).CombinedOutput()
	must(t, err)
	for _, want := range []string{filepath.Join(program, "native"), "seatkeeper.node", "bundler", "external"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the error lacks %q: %s", want, out)
		}
	}
}
