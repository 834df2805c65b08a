//go:build linux

package e2e

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func TestPricesCanBeSetImportedAndRemovedWithTheCLI(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	s.applyLicenseFile(t, s.signFeatures(t, "office", "package: office\nversion: 1\ncount: 3\nexpiry: never\nserial: o-1\ncomponent: write\ncomponent: sheet\n"))
	s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "lmgrd.log", ` 8:00:00 (lmgrd) TIMESTAMP 12/1/2026
 9:00:00 (flex) OUT: "mesh" ann@ws1
 9:00:00 (flex) OUT: "view" ann@ws1
 9:00:00 (other) OUT: "view" ann@ws1
10:00:00 (flex) IN: "mesh" ann@ws1
10:00:00 (flex) IN: "view" ann@ws1
10:00:00 (other) IN: "view" ann@ws1
`))
	s.waitForReportRows(t, "usage --by feature --allow-gaps", "FEATURE", "mesh", "view", "view")

	t.Run("a package has a price", func(t *testing.T) {
		s.expect(t, cli.ExitOK, "price set office 100", "price of office from")
	})

	t.Run("an imported log names the vendor", func(t *testing.T) {
		s.expect(t, cli.ExitOK, "price set mesh 7", "price of mesh from flex")
		s.expect(t, cli.ExitUsage, "price set view 7", "flex or other")
	})

	t.Run("prices have dates and variants", func(t *testing.T) {
		s.expect(t, cli.ExitOK, "price set cad 10 --from 2020-01-01")
		s.expect(t, cli.ExitOK, "price set cad 30 --from 2100-01-01")
		s.expect(t, cli.ExitOK, "price set cad 20", "closed months keep the old price", "--from")
		s.expect(t, cli.ExitOK, "price list", "10.00 before 20", "30.00 from 2100-01-01")
		s.expect(t, cli.ExitOK, "price set cad 25 --variant pro", "no installed license has cad (pro)")
		s.waitForReportRows(t, "price list", "FEATURE VARIANT PRICE", "cad||20.00", "cad|pro|25.00", "mesh||7.00", "office||100.00")
		s.expect(t, cli.ExitOK, "price remove cad --variant pro")
		s.waitForReportRows(t, "price list", "FEATURE PRICE", "cad|20.00", "mesh|7.00", "office|100.00")
	})

	t.Run("products are imported", func(t *testing.T) {
		const header = "Product;Features;Seats;Price;Renewal date;Server\n"
		const columns = "PRODUCT FEATURES SEATS PRICE RENEWAL VENDOR SERVER"
		file := func(rows string) string { return writeTempFile(t, "products.csv", header+rows) }
		good := file("=Mesh Suite;mesh, view;5;1.299,50 €;31.03.2027;lic1\n=Mesh Suite;mesh;2;;;lic2\noffice;;;;;\n")
		s.expect(t, cli.ExitOK, "price import --dry-run "+good, "3 added", "nothing was stored")
		s.expect(t, cli.ExitError1, "price import "+file("cad;;1;1;;\nview;;1;1;;\n"), "line 3, column 2", "flex or other")
		s.expect(t, cli.ExitError1, "price import "+file("new;;1;1;;\n"), "line 2", "unknown", "--vendor")
		s.expect(t, cli.ExitError1, "price import "+file("A;cad;1;1;;\nB;cad;1;1;;\n"), "line 3, column 2", "from line 2")
		s.waitForReportRows(t, "price products", columns)

		s.expect(t, cli.ExitOK, "price import --from 2020-01-01 "+good, "3 added")
		s.expect(t, cli.ExitOK, "price import "+good, "3 unchanged")
		exported := writeTempFile(t, "exported.csv", s.expect(t, cli.ExitOK, "price products -o csv"))
		s.expect(t, cli.ExitOK, "price import "+exported, "3 unchanged")
		s.expect(t, cli.ExitError1, "price import --tenant lab "+exported, "line 2, column 8")
		s.expect(t, cli.ExitError1, "price import "+file("B;mesh;1;1;;lic2\n"), "line 2, column 2", "already belongs to")
		s.expect(t, cli.ExitOK, "price import "+file("=Mesh Suite;mesh view;6;;;lic1\n"), "1 changed", "closed months keep")
		s.expect(t, cli.ExitOK, "price import --tenant lab --vendor zeta "+file("new;;1;1;;\n"), "1 added", "vendor zeta has new")

		if code, _, stderr := s.cli(t, "price", "set", "=Mesh Suite", "9"); code != cli.ExitUsage {
			t.Errorf("a name that two products have: exit code %d, %s", code, stderr)
		}
		s.mustSucceed(t, "price", "set", "=Mesh Suite", "9", "--server", "lic2")
		s.mustSucceed(t, "price", "remove-product", "office")
		s.waitForReportRows(t, "price products --tenant default", columns, "'=Mesh Suite|mesh view|6|1299.50|2027-03-31|flex|lic1", "'=Mesh Suite|mesh|2|9.00||flex|lic2")
	})
}
