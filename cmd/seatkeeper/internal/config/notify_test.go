package config

import (
	"runtime"
	"testing"
)

func TestNotifyCommandForAShellIsValidButUnusableOnWindows(t *testing.T) {
	if err := (CommandLine{"notify", "--urgent"}).CheckShell(); err != nil {
		t.Errorf("a list: %v", err)
	}

	c := Default()
	c.Insecure = true
	c.Notify.Command = shellLine("notify --urgent")
	if found := c.Validate(); len(found) > 0 {
		t.Errorf("the node would not start: %v", found)
	}
	if err := c.Notify.Command.CheckShell(); (err != nil) != (runtime.GOOS == "windows") {
		t.Errorf("a string: %v", err)
	}
}
