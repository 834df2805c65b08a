package licenses

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/machine"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file holds what the license commands do differently for a machine license.

func printMachineRequest(a *cli.App, vendor string) error {
	if err := license.CheckVendor(vendor); err != nil {
		return cli.Usagef("--machine needs --vendor with the name of the program's vendor: %w", err)
	}
	code, err := machine.Code(vendor)
	if err != nil {
		return err
	}
	return printRequest(a, map[string]string{"machine": code, "vendor": vendor, "request": string(license.MachineRequest(code, vendor))})
}

// checkOnThisHost checks the dates of a verified license, and that a machine license is for this machine. It works
// offline, so it cannot check which cluster a license is bound to.
func checkOnThisHost(l lease.License, now lease.Date) error {
	if len(l.Machines) == 0 {
		return license.Check(l, l.Cluster, now)
	}
	code, err := machine.Code(l.Vendor)
	if err == nil {
		err = license.CheckMachine(l, code, now)
	}
	if slices.Contains(l.Machines, code) { // the program's own check decides about the dates
		err = client.CheckMachineLicense(client.Config{}, &l)
	}
	if err != nil {
		return fmt.Errorf("the signature is valid, but %w", err)
	}
	return nil
}

// printLicense prints a license file. The API's message has no field for machines, because no server has such a license.
func printLicense(a *cli.App, m *pb.License, machines []string, draw func(*cli.Table)) error {
	if len(machines) == 0 {
		return a.Print(m, draw)
	}
	for _, f := range m.Features { // these defaults apply only on a server
		f.LifespanMs = 0
		f.GraceMs = 0
		f.Share = ""
	}
	data, err := cli.MarshalJSON(m)
	if err != nil {
		return err
	}
	fields := map[string]any{"machines": machines}
	if err := json.Unmarshal(data, &fields); err != nil {
		return err
	}
	return a.Print(fields, draw)
}

// machineWarnings compares a new file with an earlier one, if at least one of them is a machine license.
func machineWarnings(l, old *lease.License, name string) (warnings []string) {
	if len(l.Machines) == 0 || len(old.Machines) == 0 {
		return []string{fmt.Sprintf("only one of this file and %s is a machine license, so this file does not affect it", name)}
	}
	if omitted := without(old.Machines, l.Machines); omitted != "" {
		warnings = append(warnings, fmt.Sprintf("this file omits %s, where %s remains valid until it expires; to renew it there too, add the code with --for", omitted, name))
	}
	if l.Issued <= old.Issued {
		warnings = append(warnings, fmt.Sprintf("this file has no later issue date than %s, so programs may keep using that file; give this one a later date, at most tomorrow's", name))
	}
	if l.ID != old.ID {
		warnings = append(warnings, fmt.Sprintf("this file has another license ID than %s, so both apply; their counts do not add up for one edition, but two editions can run side by side", name))
	}
	if dropped := without(strings.Fields(old.Provenance().Keys), strings.Fields(l.Provenance().Keys)); dropped != "" {
		warnings = append(warnings, fmt.Sprintf("this file is not signed with %s, unlike %s; programs that know only a missing key will refuse it", dropped, name))
	}
	return warnings
}

// without lists, for a message, the names that are not among the kept ones.
func without(names, kept []string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(kept, name) }), " and ")
}
