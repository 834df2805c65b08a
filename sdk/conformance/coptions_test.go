package conformance_test

import (
	"os"
	"path/filepath"
)

func optionsReachTheCluster(m *machine) {
	var hosts []*driver
	start := func(want string, args ...string) {
		m.t.Helper()
		cmd := m.program("options")
		cmd.Args = append(cmd.Args, args...)
		hosts = append(hosts, m.startHost(cmd))
		hosts[len(hosts)-1].expectResponse(want)
	}
	const plain = " cores="
	start(plain, "job", "vendor_defined=job-1")
	start(plain, "job", "vendor_defined=job-1")
	start("no_seats", "job", "vendor_defined=job-2")
	start(plain, "screen", "display=:1")
	start(plain, "screen", "display=:1")
	start("no_seats", "screen", "display=:2")

	marks := filepath.Join(m.t.TempDir(), "marks.json")
	start("pro cores=16 [CORES|16] [FORMULA|a=b]", "suite", "variant=pro", "vendor_key="+m.VerifierKey, "mark_file="+marks)
	start("basic cores=", "suite", "variant=basic")
	eventually(m.t, "the mark file exists", func() bool { _, err := os.Stat(marks); return err == nil })

	start("booking_unknown", "steady", "booking=none")
	start(plain, "steady", "booking=none", "booking_optional=true")
	start(plain, "steady", "check_interval_ms=10000", "attempt_timeout_ms=9000", "retry_count=9", "retry_interval_ms=1000")
	start("invalid", "steady", "retry_count=0")
	start("invalid: option license_path is not valid UTF-8", "steady", "license_path=J\xfcrgen")
	for _, host := range hosts {
		host.exit()
	}
}
