package conformance_test

import (
	"os"
	"strconv"
	"strings"
)

func limitsNeverAbort(m *machine) {
	const mib = 1 << 20
	for _, c := range []struct {
		resource string
		limit    int
		stackKiB string
		// want is the expected result: "granted", "refused", or "" if the resource limit is borderline and either is correct.
		want string
	}{
		{"memory", 32 * mib, "8192", "refused"},
		{"memory", 512 * mib, "8192", "refused"},
		{"memory", 1300 * mib, "8192", "refused"},
		{"memory", 1412 * mib, "8192", ""},
		{"memory", 1430 * mib, "8192", "granted"},
		{"memory", 1600 * mib, "8192", "granted"},
		{"memory", 4096 * mib, "1048576", "granted"},
		{"memory", 4096 * mib, "64", "granted"},
		{"data", 16 * mib, "8192", "refused"},
		{"data", 64 * mib, "8192", "refused"},
		{"data", 162 * mib, "8192", "granted"},
		{"threads", 4, "8192", "refused"},
		{"threads", 6, "8192", "refused"},
		{"threads", 16, "8192", "granted"},
		{"files", 4, "8192", "refused"},
		{"files", 6, "8192", "refused"},
		{"files", 16, "8192", "granted"},
	} {
		if c.resource == "threads" && os.Getuid() != 0 {
			c.want = "" // either result is correct, because the user's other processes also count toward the thread limit
		}
		// The stack limit must be set before the program starts, because glibc reads it only then.
		cmd := m.program("limited")
		cmd.Path, cmd.Args = "/bin/sh", []string{"sh", "-c", `ulimit -s "$1" && shift && exec "$@"`, "sh", c.stackKiB, cmd.Path, c.resource, strconv.Itoa(c.limit)}
		if out, err := cmd.CombinedOutput(); err != nil || !strings.HasPrefix(string(out), c.want) {
			m.t.Errorf("%+v: %v\n%.300s", c, err, out)
		}
	}
	if m.t.Failed() {
		m.t.FailNow()
	}
}
