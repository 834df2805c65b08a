package conformance_test

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var repository = flag.String("repository", "", "the git URL that TestSDKInstallsWithPipNpmAndPyInstaller installs from")

// This test covers the SDK installations that are too slow for every test run. Run it with "make sdk-test-installs".
func TestSDKInstallsWithPipNpmAndPyInstaller(t *testing.T) {
	if *repository == "" {
		t.Skip("run make sdk-test-installs")
	}
	script, err := filepath.Abs("install-slow.sh")
	must(t, err)
	install := func(t *testing.T, tool, path string) (directory, output string, err error) {
		cmd := exec.CommandContext(t.Context(), script, tool, *repository)
		cmd.Dir, cmd.Env = t.TempDir(), environment("TOOLS_PATH="+path, "VENDOR_KEY="+exampleKey)
		out, err := cmd.CombinedOutput()
		return cmd.Dir, string(out), err
	}
	c := startCluster(t)
	for _, tool := range []string{"pip", "npm", "pyinstaller"} {
		t.Run(tool+" gives a working program", func(t *testing.T) {
			directory, out, err := install(t, tool, os.Getenv("PATH"))
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			c.t = t
			exampleWorks(&machine{cluster: c, folder: directory})
		})
	}
	for _, tool := range []string{"pip", "npm"} {
		t.Run(tool+" names the missing tools", func(t *testing.T) {
			_, out, err := install(t, tool, pathWithout(t, "go", "cc", "make"))
			if want := "Go (go), a C compiler (cc), GNU make (make)"; err == nil || !strings.Contains(out, want) {
				t.Fatalf("the installation must fail with %q: %v\n%s", want, err, out)
			}
		})
	}
}

// pathWithout returns a directory with links to all commands on the PATH, except for the given ones.
func pathWithout(t *testing.T, hidden ...string) string {
	links := t.TempDir()
	for _, directory := range filepath.SplitList(os.Getenv("PATH")) {
		commands, _ := os.ReadDir(directory) // the PATH may name directories that do not exist
		for _, command := range commands {
			if name := command.Name(); !slices.Contains(hidden, name) {
				if err := os.Symlink(filepath.Join(directory, name), filepath.Join(links, name)); !os.IsExist(err) {
					must(t, err)
				}
			}
		}
	}
	return links
}
