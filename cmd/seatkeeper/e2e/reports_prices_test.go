//go:build linux

package e2e

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func TestPricesCanBeSetImportedAndRemovedWithTheCLI(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	s.applyLicenseFile(t, s.signFeatures(t, "office", "package: office\nversion: 1\ncount: 3\nexpiry: never\nserial: o-1\ncomponent: write\ncomponent: sheet\n"))
	s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "lmgrd.log", ` 8:00:00 (lmgrd) TIMESTAMP 12/1/2026
 8:00:00 (flex) Server started on lic1 for: mesh view idle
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
		s.expect(t, cli.ExitError1, "price import "+file("new;;1;1;;\n"), "no row", `column "vendor"`)
		s.expect(t, cli.ExitUsage, "price import "+file("A;cad;1;1;;\nA;cad;;1;;\n"), "cannot be added up")
		s.waitForReportRows(t, "price products", columns)

		s.expect(t, cli.ExitOK, "price import --from 2020-01-01 "+good, "3 added")
		s.expect(t, cli.ExitOK, "price import "+good, "3 unchanged")
		exported := writeTempFile(t, "exported.csv", s.expect(t, cli.ExitOK, "price products -o csv"))
		s.expect(t, cli.ExitOK, "price import "+exported, "3 unchanged")
		s.expect(t, cli.ExitError1, "price import --tenant lab "+exported, "line 2, column 8")
		s.expect(t, cli.ExitOK, "price import --dry-run "+file("B;mesh;1;1;;lic2\n"), "may repeat the stored product")
		s.expect(t, cli.ExitOK, "price import "+file("=Mesh Suite;mesh view;6;;;lic1\n"), "1 changed", "closed months keep")
		s.expect(t, cli.ExitOK, "price import --tenant lab --vendor zeta "+file("new;;1;1;;\n"), "1 added", "vendor zeta has new")

		if code, _, stderr := s.cli(t, "price", "set", "=Mesh Suite", "9"); code != cli.ExitUsage {
			t.Errorf("a name that two products have: exit code %d, %s", code, stderr)
		}
		s.mustSucceed(t, "price", "set", "=Mesh Suite", "9", "--server", "lic2")
		s.mustSucceed(t, "price", "remove-product", "office")
		s.waitForReportRows(t, "price products --tenant default", columns, "'=Mesh Suite|mesh view|6|1299.50|2027-03-31|flex|lic1", "'=Mesh Suite|mesh|2|9.00||flex|lic2")
	})

	t.Run("a removal leaves closed months alone", func(t *testing.T) {
		const costs = "usage renewal --vendor other --from 2026-12-01 --to 2027-01-01 --cost-by user --allow-gaps -o json"
		wantCost := func(want bool) {
			t.Helper()
			if got := s.expect(t, cli.ExitOK, costs); strings.Contains(got, `"cost":`) != want {
				t.Errorf("want a cost: %v, got %s", want, got)
			}
		}
		s.expect(t, cli.ExitOK, "price import "+writeTempFile(t, "view.csv", "daemon,product,features,seats,price,named\nother,Viewer,view,2,1200,yes\n"))
		s.waitForReportRows(t, "price products --tenant default", "VENDOR NAMED", "flex|no", "flex|no", "other|yes")
		s.expect(t, cli.ExitError1, "price import "+writeTempFile(t, "bad.csv", "product,named\ncad,3\n"), `write "yes" or "no"`)
		wantCost(true)

		s.expect(t, cli.ExitOK, "price remove-product Viewer", "closed months keep it")
		wantCost(true)
		s.expect(t, cli.ExitError1, "price remove-product Viewer", "no product")
		s.expect(t, cli.ExitOK, "price products --all", "removed on")
		renamed := writeTempFile(t, "renamed.csv", "daemon,product,features,seats\nother,Viewer 2,view,2\n")
		s.expect(t, cli.ExitOK, "price import --dry-run "+renamed, "1 added", "closed months keep")
		s.expect(t, cli.ExitOK, "price remove-product Viewer --erase", "also from closed months")
		wantCost(false)

		s.expect(t, cli.ExitOK, "price remove mesh")
		s.waitForReportRows(t, "price list --all", "FEATURE VARIANT PRICE", "cad||20.00", "cad|pro|", "mesh||", "office||100.00")
		s.expect(t, cli.ExitOK, "price remove mesh --erase")
		s.waitForReportRows(t, "price list --all", "FEATURE VARIANT PRICE", "cad||20.00", "cad|pro|", "office||100.00")
	})

	t.Run("a corrected purchasing sheet repairs the first import", func(t *testing.T) {
		const rows = "Flex Inc.,Mesher,mesh,20,26000\nFlex Inc.,Plastics,plastics,2,6000\nTotal,,,22,32000\n"
		const columns = "PRODUCT VENDOR SEATS PRICE"
		file := func(text string) string { return writeTempFile(t, "products.csv", text) }
		s.expect(t, cli.ExitOK, "price import "+file("Daemon,Product,Features,Quantity,Unit cost\n"+rows), "2 added")
		s.expect(t, cli.ExitOK, "price import "+file("Vendor,Product,Features,Quantity\nzeta,Mesher,mesh,7\nOmega,Solver,fea,1\n"), `name the column "Company"`)
		sheet := file("Vendor,Product,Features,Quantity,Annual cost\n" + rows)
		s.expect(t, cli.ExitOK, "price import --dry-run "+sheet, "replaces the product")
		wantWords(t, "the products after a dry run", s.expect(t, cli.ExitOK, "price products"), "Flex Inc.")
		s.expect(t, cli.ExitOK, "price import "+sheet, "read as a company", "32000.00", "replaces the product")
		s.waitForReportRows(t, "price products --tenant default", columns, "'=Mesh Suite|flex|6|1299.50", "'=Mesh Suite|flex|2|9.00",
			"Mesher|flex|20|1300.00", "Plastics|flex|2|3000.00", "Mesher|zeta|7|", "Solver|Omega|1|")

		const byServer = "Daemon,Product,Features,Quantity,Server\nflex,Plastics,plastics,1,lic1\n"
		s.expect(t, cli.ExitOK, "price import --dry-run "+file(byServer), "vendor flex, server none", "price remove-product")
		s.expect(t, cli.ExitOK, "price import "+file(byServer+"flex,Plastics,plastics,1,lic2\n"), "replaces the product")
		s.waitForReportRows(t, "price products --tenant default", columns, "'=Mesh Suite|flex|6|1299.50", "'=Mesh Suite|flex|2|9.00",
			"Mesher|flex|20|1300.00", "Plastics|flex|1|3000.00", "Plastics|flex|1|3000.00", "Mesher|zeta|7|", "Solver|Omega|1|")
	})

	t.Run("products that no server has are skipped", func(t *testing.T) {
		sheet := writeTempFile(t, "sheet.csv", "product,seats,price\nplotter,5,100\ncad,2,1000\nscanner,1,5\nidle,3,10\n")
		code, stdout, stderr := s.cli(t, "price", "import", "--dry-run", sheet)
		if code != cli.ExitOK || strings.Count(stderr, "warning") != 1 || strings.Contains(stderr, "--vendor") {
			t.Errorf("exit code %d, want 0 and one warning: %s", code, stderr)
		}
		wantWords(t, "the warning", stderr, `"plotter" (line 2), "scanner" (line 4)`)
		wantWords(t, "the products", strings.Join(strings.Fields(stdout), " "), "2 added", "idle idle 3 10.00 - flex")
	})

	t.Run("an order that has expired is not added to its renewal silently", func(t *testing.T) {
		orders := writeTempFile(t, "orders.csv", "Daemon,Product,Quantity,Renewal\nflex,topo,5,2020-03-31\nflex,topo,5,2099-03-31\n")
		s.expect(t, cli.ExitOK, "price import --dry-run "+orders, "line 2", "2020-03-31", "delete the row")
	})
}
