package debuglog

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestParseLineExtractsFieldsAndRejectsMalformedLines(t *testing.T) {
	kinds := []string{"other", "timestamp", "started", "exited", "out", "in", "denied", "queued", "dequeued"}
	for text, want := range map[string]string{
		` 8:05:10 (acme) OUT: "cad" ann@ws-01  `:                                                             "out acme cad ann ws-01 1",
		`8:05:10 (acme) OUT: "cad" Lab User@pc7 [j@2 (x)] (20 licenses) `:                                    "out acme cad Lab User pc7 20",
		`8:05:10 (acme) OUT: "cad" ann@corp.example@ws1`:                                                     "out acme cad ann@corp.example ws1 1",
		`8:05:10 (acme) OUT: "cad" ann@ws1 ^^^ 1.0 ann (9 licenses) ^^^`:                                     "out acme cad ann ws1 1",
		`2025-02-10 8:05:10 (acme) IN: "cad" ann@ws1  (2 licenses) (INACTIVE)`:                               "in 2025-02-10 acme cad ann ws1 2 timeout",
		`8:05:10 (acme) DENIED: "cad" eve@ws5  (25 licenses) (Users are queued for this feature. (-24,332))`: "denied acme cad eve ws5 25 no_seats",
		`8:05:10 (acme) DENIED: "cad" eve@ws5  (User/host on EXCLUDE list for feature. (-38,349:10054 ""))`:  "denied acme cad eve ws5 1 excluded",
		`8:05:10 (acme) DENIED: "cad" eve@ws5  (Something new. (-211,1))`:                                    "denied acme cad eve ws5 1 other",
		`8:05:10 (acme) UNSUPPORTED: "x" (PORT_AT_HOST_PLUS   ) eve@ws5  (No such feature exists. (-5,346))`: "denied acme x eve ws5 1 no_feature",
		`8:05:10 (acme) DEQUEUED: "cad" dan@ws4`:                                                             "dequeued acme cad dan ws4 1",
		`8:05:10 (lmgrd) TIMESTAMP 2/10/2025`:                                                                "timestamp 2025-02-10 0",
		`8:05:10 (lmgrd) FlexNet Licensing (v11.19.0.0 build 1 x64_lsb) started on lic1 (linux) (2/10/2025)`: "started 2025-02-10 lic1 0",
		`8:05:10 (lmgrd) REStarted acme (internet tcp_port 40001 pid 7)`:                                     "started acme 0",
		`8:05:10 (lmgrd) acme exited with status 28 (Communications error)`:                                  "exited acme 0",
		`8:05:10 (acme) EXITING DUE TO SIGNAL 15`:                                                            "exited acme 0",
		`8:05:10 (acme) Server started on lic1 for: cad`:                                                     "other acme 0",
		`8:05:10 (acme) (@acme-SLOG@) Time: Mon Feb 03 2025 08:05:10 W. Europe Standard Time`:                "other 2025-02-03 acme 0",
		`8:05:10 (acme) (@acme-SLOG@) Start-Date: Mon Jan 06 2025 17:00:00 CET`:                              "other acme 0",
		`8:05:10 (lmgrd) Server's System Date and Time: Mon Feb 10 2025 08:05:10 CET`:                        "other 2025-02-10 0",
		`8:05:10 (lmgrd) TIMESTAMP 31/1/2025`:                                                                "",
		`8:05:10 (acme) OUT: "cad" ann`:                                                                      "",
		`8:05:10 (acme) OUT: "cad" ann@ws1 (0 licenses)`:                                                     "",
		`8:05:10 (acme) OUT: "cad" ` + strings.Repeat("a", 200) + `@ws1`:                                     "",
		`25:05:10 (acme) OUT: "cad" ann@ws1`:                                                                 "",
		`02/10 08:05 (acme) OUT: cad v1.0 by ann@ws1`:                                                        "",
	} {
		got := ""
		if l, ok := parseLine(text); ok {
			date := strings.TrimPrefix(l.date.Format(time.DateOnly), "0001-01-01")
			got = strings.Join(strings.Fields(fmt.Sprintln(kinds[l.kind], date, l.vendor, l.server, l.feature, l.user, l.host, l.count, l.reason)), " ")
		}
		if got != want {
			t.Errorf("%s\n got %s\nwant %s", text, got, want)
		}
	}
}

func TestLogTimestampsAreResolvedAcrossMidnightDSTAndClockCorrections(t *testing.T) {
	berlin := must(time.LoadLocation("Europe/Berlin"))
	for _, c := range []struct{ name, start, lines, want string }{
		{"midnight", "2025-02-10 22:00:00", "23:59:59 0:00:01 23:59:58 0:00:02", "10T22:59 10T23:00 10T22:59 10T23:00"},
		{"clocks go forward", "2025-03-30 00:00:00", "1:50:00 3:10:00", "30T00:50 30T01:10"},
		{"clocks go back", "2025-10-25 23:00:00", "2:30:00 2:50:00 2:10:00 2:55:00 3:05:00", "26T00:30 26T00:50 26T01:10 26T01:55 26T02:05"},
		{"clock was corrected", "2025-02-10 09:00:00", "10:30:00 9:35:00 8:00:00", "10T09:30 10T08:35 11T07:00"},
	} {
		clock := clock{berlin, utc(c.start)}
		var got []string
		for text := range strings.FieldsSeq(c.lines) {
			l, _ := parseLine(text + " (acme) x")
			got = append(got, clock.advance(&l).UTC().Format("02T15:04"))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}
