package config

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/timetext"
	"github.com/seatkeeper/seatkeeper/rpc/mirror/report"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
)

// Mirror holds the settings of "seatkeeper mirror". The mirror also uses the client section of the config file.
type Mirror struct {
	Name     string   `yaml:"name"`
	Command  []string `yaml:"command"`
	Format   string   `yaml:"format"`
	Key      string   `yaml:"key"`
	Features []string `yaml:"features"`
	Prefix   string   `yaml:"prefix"`
	Every    string   `yaml:"every"`
	Stale    string   `yaml:"stale"`
	AnyHost  bool     `yaml:"any_host"`
	Headroom int      `yaml:"headroom_percent"`
}

func defaultMirror() Mirror { return Mirror{Format: string(report.Lmstat), Every: "30s", Stale: "3m"} }

// Times returns the settings mirror.every and mirror.stale as durations. An invalid duration is returned as 0.
func (c *Mirror) Times() (every, stale time.Duration) {
	every, _ = timetext.ParseDuration(c.Every)
	stale, _ = timetext.ParseDuration(c.Stale)
	return every, stale
}

// CheckMirror is like Check, but validates only the settings that a mirror uses.
func (l *Loaded) CheckMirror() error {
	var found []Problem
	bad := func(key, format string, args ...any) {
		found = append(found, Problem{Key: key, Message: key + ": " + fmt.Sprintf(format, args...)})
	}
	c := &l.Mirror
	if err := mirrors.CheckName(c.Name); err != nil {
		bad("mirror.name", "%v", err)
	}
	if len(c.Command) == 0 {
		bad("mirror.command", "is missing: list the program and its arguments, such as [lmutil, lmstat, -a, -c, 27000@HOST]")
	}
	if err := report.Format(c.Format).Check(); err != nil {
		bad("mirror.format", "%v", err)
	}
	if c.Key == "" && len(c.Features) == 0 {
		bad("mirror.key", "is missing: give the file of a private signing key from `seatkeeper license keygen`, or list already installed features in mirror.features")
	}
	if license.HasSignerKey(c.Key) {
		bad("mirror.key", "must be the path of the key file, not the key itself")
	}
	if every, err := durationIn(c.Every, time.Second, time.Hour); err != nil {
		bad("mirror.every", "%v", err)
	} else if _, err := durationIn(c.Stale, 3*every, 12*time.Hour); err != nil {
		bad("mirror.stale", "%v (at least three times mirror.every)", err)
	}
	if c.Headroom < 0 || c.Headroom > 99 {
		bad("mirror.headroom_percent", "%d is out of range: use 0 to 99", c.Headroom)
	}
	l.Log.validate(bad)
	return l.refused(found)
}
