//go:build linux

package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// publicFile opens a new file that all users may read, as a shell does for a redirection.
func publicFile(t *testing.T, flag int) *os.File {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "out"), os.O_WRONLY|os.O_CREATE|flag, 0o644)
	if err == nil {
		err = f.Chmod(0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// runInto runs a command whose standard output is a file. It returns the file's mode afterwards, and standard error.
func runInto(t *testing.T, f *os.File, env map[string]string, args ...string) (os.FileMode, string) {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), programUnderTest(t), args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = environment(env), f, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, &stderr)
	}
	info, err := os.Stat(f.Name())
	if err != nil || info.Size() == 0 {
		t.Fatalf("%v wrote nothing: %v", args, err)
	}
	return info.Mode().Perm(), stderr.String()
}

func TestFileBecomesPrivateIfACommandWritesASecretToIt(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 10, longGraceProfile)))
	config := s.Nodes[0].Config
	for command, want := range map[string]os.FileMode{
		"token create --role viewer":               0o600,
		"token create --role viewer -o json":       0o600,
		"token create --role join -o yaml":         0o600,
		"connection-string --new-token -o csv":     0o600,
		"config init -":                            0o600,
		"config init - -o json":                    0o600,
		"config init --force FILE":                 0o600,
		"snapshot save -":                          0o600,
		"debug bundle - --duration 1s":             0o600,
		"checkout cad":                             0o600,
		"operator gossip rotate-key":               0o600,
		"acl bootstrap --reset --config " + config: 0o600,
		"init --config " + config:                  0o600,
		"connection-string":                        0o644,
		"token list":                               0o644,
		"checkout cad --state FILE.state":          0o644,
	} {
		t.Run(strings.TrimSuffix(command, config), func(t *testing.T) {
			f := publicFile(t, os.O_TRUNC)
			if got, _ := runInto(t, f, s.adminEnv(), strings.Fields(strings.ReplaceAll(command, "FILE", f.Name()))...); got != want {
				t.Errorf("mode %04o, want %04o", got, want)
			}
		})
	}
}

func TestSecretLeavesTheModeOfAnotherUsersLogAlone(t *testing.T) {
	t.Parallel()
	if mode, stderr := runInto(t, publicFile(t, os.O_APPEND), nil, "config", "init", "-"); mode != 0o600 || stderr != "" {
		t.Errorf("the user's own log has mode %04o: %s", mode, stderr)
	}

	log := publicFile(t, os.O_APPEND)
	if log.Chown(os.Geteuid()+1, -1) != nil {
		t.Skip("only root can create a file of another user")
	}
	if mode, stderr := runInto(t, log, nil, "config", "init", "-"); mode != 0o644 || !strings.Contains(stderr, "other users") {
		t.Errorf("another user's log has mode %04o, want 0644 and a warning: %s", mode, stderr)
	}
}
