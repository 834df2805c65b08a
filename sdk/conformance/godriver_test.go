package conformance_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// TestMain makes this test program the driver of the Go SDK if it is started under the name "driver".
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "driver" {
		runGoDriver(os.Args[1])
		return
	}
	m.Run()
}

// The Go SDK has its own tests for the other scenarios.
func TestGoSDKPassesTheMachineLicenseScenario(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	must(t, err)
	m := &machine{folder: t.TempDir(), cluster: startCluster(t)}
	must(t, os.Symlink(self, filepath.Join(m.folder, "driver")))
	machineLicenseWorks(m)
}

// runGoDriver implements the commands that the machine license scenario uses.
func runGoDriver(key string) {
	var seat *client.Lease
	run := func(command, feature string) (response any, err error) {
		switch command {
		case "licensed":
			config := client.Config{VendorKeys: []string{key}, LicensePath: licenseDirectory}
			seat, err = client.Checkout(context.Background(), feature, client.WithConfig(config))
			return "ok", err
		case "code":
			return client.MachineCode(feature)
		case "machine":
			return seat.FromMachineLicense(), nil
		case "valid":
			return seat.Valid(), nil
		case "terms":
			l := seat.License()
			return fmt.Sprintf("%s/%s/%d/%s", l.Vendor, l.Variant, l.Expires.Year(), l.Attributes.Get("Cores")), nil
		case "renew":
			return "ok", seat.Retake(context.Background())
		case "checkin":
			return "ok", seat.Close()
		}
		return "unknown command", nil
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		command, feature, _ := strings.Cut(input.Text(), " ")
		response, err := run(command, feature)
		if err != nil {
			response = err
		}
		fmt.Println(response)
	}
}
