package cli

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// LoadZone returns the time zone with the given IANA name, such as "Europe/Berlin".
func LoadZone(name string) (zone *time.Location, ok bool) {
	zone, err := time.LoadLocation(name)
	return zone, err == nil && zone != time.Local && name != "localtime"
}

// LocalZone returns this host's time zone under its IANA name, which a server needs in order to use the same zone. If the
// name cannot be found, LocalZone returns time.Local and false.
func (a *App) LocalZone() (zone *time.Location, named bool) {
	if zone, ok := LoadZone(a.localZoneName("/etc")); ok {
		return zone, true
	}
	return time.Local, false
}

// localZoneName reads the same settings as package time, which does not reveal the name. It returns "Local" if they
// contain no name.
func (a *App) localZoneName(etc string) string {
	const unknown = "Local"
	if runtime.GOOS == "windows" { // Windows has its own zone names
		return unknown
	}
	file := filepath.Join(etc, "localtime")
	if tz, set := a.LookupEnv("TZ"); set {
		tz = strings.TrimPrefix(tz, ":")
		if !filepath.IsAbs(tz) {
			return tz // an empty name means UTC
		}
		file = tz
	}
	rules, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return "UTC"
	}
	// A container often has the host's file mounted over a link to UTC, so each name is checked against the file.
	link, _ := os.Readlink(file)
	resolved, _ := filepath.EvalSymlinks(file)
	debian, _ := os.ReadFile(filepath.Join(etc, "timezone"))
	for _, name := range []string{zoneInPath(link), zoneInPath(resolved), strings.TrimSpace(string(debian)), "UTC"} {
		if name != "" && zoneMatches(name, rules) {
			return name
		}
	}
	return unknown
}

// zoneInPath returns the zone name in a path such as /usr/share/zoneinfo/Europe/Berlin, or "".
func zoneInPath(path string) string {
	_, name, _ := strings.Cut(path, "zoneinfo/")
	return strings.TrimPrefix(name, "posix/")
}

// zoneMatches reports whether the named zone had the same offsets as a zone file throughout the last year.
func zoneMatches(name string, file []byte) bool {
	named, ok := LoadZone(name)
	actual, err := time.LoadLocationFromTZData(name, file)
	if !ok || err != nil {
		return false
	}
	for now, days := time.Now(), 0; days <= 365; days += 5 {
		t := now.AddDate(0, 0, -days)
		if t.In(named).Format("-0700") != t.In(actual).Format("-0700") {
			return false
		}
	}
	return true
}
