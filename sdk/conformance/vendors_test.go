package conformance_test

import (
	"os"
	"path/filepath"
)

// twoVendors covers the SDK options and seat details that a vendor's program needs if its cluster also serves another vendor.
// Both vendors have a feature named "render".
func twoVendors(m *machine) {
	acme, zeta := m.newVendor("acme"), m.newVendor("zeta")
	m = m.onNewNode(acme, zeta)
	const profile = "profile: lifespan 6s grace 30m"
	issueZeta := func(m *machine, date, expiry, cores string) {
		m.issue(zeta, date,
			entry("render", "z1", 1, "2097-06-30", profile, "share: none", "variant: basic"),
			entry("render", "z2", 1, expiry, profile, "share: none", "variant: pro", "#@attribute: cores="+cores),
			entry("job", "z3", 1, "2097-06-30", profile, "share: vendor+display max 4"))
	}
	m.issue(acme, "2020-01-01", entry("render", "a1", 1, "2096-06-30", profile, "share: none"))
	issueZeta(m, "2020-01-01", "2097-06-30", "16")

	m.subtest("each program gets its own vendor's seat", func(m *machine) {
		for key, terms := range map[string]string{acme.key: "acme//2096/none", zeta.key: "zeta/basic/2097/none"} {
			d := m.startWith(sessionOptions{key: key})
			d.do("take render")
			d.expect("terms render", terms)
			d.exit()
		}
	})
	m.subtest("a program asks for a variant and sees its renewal", func(m *machine) {
		d := m.startWith(sessionOptions{key: zeta.key, variant: "pro"})
		d.do("take render")
		d.expect("terms render", "zeta/pro/2097/16")
		issueZeta(m, "2021-01-01", "2098-06-30", "64")
		eventually(m.t, "the program sees the renewed license", func() bool {
			d.send("terms render")
			return d.read() == "zeta/pro/2098/64"
		})
		d.exit()
	})
	m.subtest("the processes of one job share a seat", func(m *machine) {
		job := sessionOptions{key: zeta.key, vendorDefined: "job 1", display: ":1"}
		first := m.startWith(job)
		first.do("take job")
		for _, other := range []sessionOptions{
			{key: zeta.key, vendorDefined: "job 2", display: ":1"},
			{key: zeta.key, vendorDefined: "job 1", display: ":2"},
		} {
			d := m.startWith(other)
			d.expect("take job", "no_seats")
			d.exit()
		}
		second := m.startWith(job)
		second.do("take job")
		second.exit()
		first.exit()
	})
	m.subtest("the remaining options reach the library", func(m *machine) {
		d := m.startWith(sessionOptions{key: acme.key})
		d.do("tuned render")
		d.exit()
		_, err := os.Stat(filepath.Join(m.folder, "marks"))
		must(m.t, err)
	})
	m.awaitLeases(0)
}
