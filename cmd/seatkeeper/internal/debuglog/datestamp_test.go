package debuglog

import (
	"testing"
	"time"
)

func TestDatestampLinesAreReadAtTheirOwnOffset(t *testing.T) {
	const out, in = ` (acme) OUT: "cad" ann@ws1` + "\n", ` (acme) IN: "cad" ann@ws1` + "\n"
	const old = ` (acme) IN: "cad" old@ws0` + "\n" // counts from just before the log
	const start = " (lmgrd) FlexNet Licensing (v11.19.0.0 build 1 x64_lsb) started on lic1 (linux) (2/10/2025)\n"
	const ann = "ann 10T08:00-10T09:30 normal"
	for name, c := range map[string]struct{ zone, log, want string }{
		"Z":                  {"Asia/Tokyo", "2025-02-10T08:00:00Z" + out + "2025-02-10T09:30:00Z" + in, ann},
		"offset with colon":  {"America/Chicago", "2025-02-10T09:00:00+01:00" + out + "2025-02-10T10:30:00+01:00" + in, ann},
		"offset of 4 digits": {"UTC", "2025-02-09T23:30:00-0830" + out + "2025-02-10T01:00:00.250-0830" + in, ann},
		"a message has another date": {"UTC", "2025-02-10T08:00:00Z (lmgrd) TIMESTAMP 2/9/2025\n2025-02-10T08:00:00Z" + out +
			"2025-02-10T09:30:00Z" + in, ann},
		"begins in the repeated hour": {"Europe/Berlin", "2024-10-27T02:10:00+01:00 (lmgrd) TIMESTAMP 10/27/2024\n2024-10-27T02:40:00+01:00" + old,
			"old 27T01:09-27T01:40 normal"},
		"option added at a restart": {"Asia/Tokyo", "15:00:00 (acme) Rereading license file...\n16:00:00" + old +
			"2025-02-10T07:30:00Z" + start + "2025-02-10T08:00:00Z" + out + "2025-02-10T09:30:00Z" + in, "old 10T05:59-10T07:00 normal, " + ann},
		"option removed at a restart": {"Europe/Berlin", "2025-02-10T07:00:00+01:00" + start + " 8:00:00" + start + " 9:00:00" + out + "10:30:00" + in, ann},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, march)
			summary := s.importLogs(Options{Zone: must(time.LoadLocation(c.zone))}, c.log)
			s.want("0 "+c.want, summary.NotUnderstood, s.leases())
		})
	}
}

func TestDatestampFromAWrongClockIsNotUnderstood(t *testing.T) {
	for _, stamp := range []string{"1970-01-01T00:00:10Z", "9000-01-01T00:00:00Z", "2025-02-30T08:00:00Z", "2025-02-10T08:00:00+1"} {
		if _, ok := parseDated(stamp + ` (acme) OUT: "cad" ann@ws1`); ok {
			t.Errorf("%s was accepted", stamp)
		}
	}
}
