//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLocalTimeZoneNameIsDetectedFromTZOrSystemFiles(t *testing.T) {
	const tokyo = "/usr/share/zoneinfo/Asia/Tokyo"
	rules, err := os.ReadFile(tokyo)
	if err != nil {
		t.Skip("this host has no time zone files")
	}
	for name, c := range map[string]struct {
		tz, link, debian, want string
		copied                 bool
	}{
		"TZ":                           {tz: ":Europe/Berlin", link: tokyo, want: "Europe/Berlin"},
		"TZ is a path":                 {tz: tokyo, want: "Asia/Tokyo"},
		"link":                         {link: tokyo, debian: "Europe/Berlin", want: "Asia/Tokyo"},
		"copy with /etc/timezone":      {copied: true, debian: "Asia/Tokyo\n", want: "Asia/Tokyo"},
		"copy with an outdated name":   {copied: true, debian: "Etc/UTC", want: "Local"},
		"container without zone files": {want: "UTC"},
	} {
		etc := t.TempDir()
		err := os.WriteFile(filepath.Join(etc, "timezone"), []byte(c.debian), 0o600)
		if file := filepath.Join(etc, "localtime"); c.copied {
			err = os.WriteFile(file, rules, 0o600)
		} else if c.link != "" {
			err = os.Symlink(c.link, file)
		}
		if err != nil {
			t.Fatal(err)
		}
		a := &App{LookupEnv: func(string) (string, bool) { return c.tz, c.tz != "" }}
		if got := a.localZoneName(etc); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
