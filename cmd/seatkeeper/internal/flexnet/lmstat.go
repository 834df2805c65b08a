package flexnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// lmstatFlags holds lmstat's flags, which may be combined in any order.
type lmstatFlags struct {
	all, licenses, servers, vendors, active, version, seconds, help bool
	daemons, noUsers                                                bool
	feature, license, server, vendor                                string
	features                                                        bool // -f, with or without a name
	list                                                            string
	timeout                                                         time.Duration
}

// lmstatUsage is printed for -help and after an invalid flag.
const lmstatUsage = `usage: lmstat [-a] [-c license_file_list] [-f [feature]] [-i [feature]] [-s [server]]
              [-S [vendor]] [-t timeout_value] [-asec] [-A] [-lm] [-vd] [--no-user-info] [-v] [-help]

  -a              show everything
  -A              show only features that are in use
  -asec           like -a, with start times in seconds
  -c LIST         servers to query, as port@host,port@host
  -f [feature]    show the users of one feature, or of all features
  -i [feature]    show the installed license entries
  -lm             show only servers
  -s [server]     show only servers, or one server
  -S [vendor]     show a vendor's features
  -t SECONDS      timeout
  -v              show the version
  -vd             show servers and vendors
  --no-user-info  show totals without users
  -proj, -old     accepted for compatibility and ignored
`

// lmOption returns the next argument as a flag's optional value, or "" if the next argument is another flag.
func lmOption(args []string, i *int) string {
	if *i+1 < len(args) && !strings.HasPrefix(args[*i+1], "-") {
		*i++
		return args[*i]
	}
	return ""
}

// detachValues splits a flag with an attached value, such as -c@host or -sHOST, into two arguments.
func detachValues(args []string) (out []string) {
	for _, arg := range args {
		if len(arg) > 2 && arg[0] == '-' && strings.IndexByte("cfisSt", arg[1]) >= 0 {
			out, arg = append(out, arg[:2]), arg[2:]
		}
		out = append(out, arg)
	}
	return out
}

func ParseLmstat(args []string) (f lmstatFlags, err error) {
	args = detachValues(args)
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; arg {
		case "-a":
			f.all = true
		case "-A":
			f.active = true
		case "-asec":
			f.all, f.seconds = true, true
		case "-f":
			f.features, f.feature = true, lmOption(args, &i)
		case "-i":
			f.licenses, f.license = true, lmOption(args, &i)
		case "-s":
			f.servers, f.server = true, lmOption(args, &i)
		case "-S":
			f.vendors, f.vendor = true, lmOption(args, &i)
		case "-c":
			f.list = lmOption(args, &i)
			if f.list == "" {
				return f, fmt.Errorf("-c needs a list such as 7800@node-1,7800@node-2")
			}
		case "-t":
			v := lmOption(args, &i)
			n, bad := strconv.Atoi(v)
			if bad != nil || n < 1 || n > 3600 {
				return f, fmt.Errorf("-t %q: the timeout must be between 1 and 3600 seconds", v)
			}
			f.timeout = time.Duration(n) * time.Second
		case "-lm":
			f.servers = true
		case "-vd":
			f.daemons = true
		case "--no-user-info":
			f.noUsers = true
		case "-proj", "-old":
		case "-v":
			f.version = true
		case "-help", "--help", "-h":
			f.help = true
		default:
			return f, fmt.Errorf("unknown flag %.80q", arg)
		}
	}
	return f, nil
}

// View returns the parts of the output that lmstat's flags select, such as servers, vendors and features.
func (f *lmstatFlags) View() lmView {
	v := lmView{Feature: f.feature, Vendor: lmVendorOrNone(f.vendor), Active: f.active && !f.all, Seconds: f.seconds, NoUsers: f.noUsers}
	features := f.all || f.active || f.features || f.vendors
	v.ServersOnly = f.servers && !features && !f.daemons
	v.NoFeatures = !features
	if f.all {
		v.Feature, v.Vendor = "", ""
	}
	if f.feature != "" {
		v.Feature = lmFeatureName(f.feature)
	}
	return v
}

// wantsStatus reports whether the output needs the cluster status. The status is needed unless -i is the only flag that
// selects output.
func (f *lmstatFlags) wantsStatus() bool {
	return !f.licenses || f.servers || f.daemons || !f.View().NoFeatures
}

func lmVendorOrNone(s string) string {
	if s == "" {
		return ""
	}
	return lmVendorName(s)
}

func (u *lmutil) lmstat(ctx context.Context, args []string) error {
	f, err := ParseLmstat(args)
	switch {
	case err != nil:
		fmt.Fprintf(u.stdout, "lmstat: %v\n%s", err, lmstatUsage)
		return &cli.ExitError{Code: cli.ExitError1}
	case f.help:
		fmt.Fprint(u.stdout, lmstatUsage)
		return nil
	case f.version:
		fmt.Fprintf(u.stdout, "lmstat %s build %s %s\n", lmToolVersion(), lmBuild(), lmArch())
		return nil
	}
	return u.writeReports(ctx, u.askAll(ctx, &f), &f)
}

// lmReport holds the responses from one entry of the search path.
type lmReport struct {
	pathEntry
	state    *lmState
	licenses []lmLicense
	err      error
}

// askAll queries all license server systems in parallel, so that their timeouts do not add up. A cluster is reported
// only once even if the search path lists it twice, so that monitoring tools do not count its seats twice.
func (u *lmutil) askAll(ctx context.Context, f *lmstatFlags) (reports []lmReport) {
	path := u.searchPath(f.list)
	u.several, u.timeout = len(path) > 1, f.timeout
	all := make([]lmReport, len(path))
	var asking sync.WaitGroup
	for i, e := range path {
		asking.Go(func() {
			r := &all[i]
			one, err := u.connect(e)
			if err == nil {
				defer one.conn.Close()
				err = one.gather(ctx, f, r)
			}
			r.pathEntry = e
			r.err = err
			if cli.IsUnreachable(err) {
				r.err = one.why(ctx, err)
			}
		})
	}
	asking.Wait()
	for i, r := range all {
		covers := func(x lmReport) bool { return x.covers(r) }
		if r.err == nil && !slices.ContainsFunc(all[:i], covers) || r.err != nil && !slices.ContainsFunc(all, covers) {
			reports = append(reports, r)
		}
	}
	return reports
}

// The covers method reports whether two search path entries lead to the same cluster. If the second entry is
// unreachable, its address is compared with the addresses of the first cluster's nodes.
func (r lmReport) covers(other lmReport) bool {
	switch {
	case r.err != nil:
		return false
	case other.err == nil:
		return r.state.status.ClusterId == other.state.status.ClusterId
	}
	address, _, err := client.HostPort(other.addresses)
	return err == nil && slices.ContainsFunc(r.state.status.Nodes, func(n *pb.NodeStatus) bool { return n.Address == address })
}

// writeReports prints the reports. writeReports returns an error only if no license server system has the requested
// data.
func (u *lmutil) writeReports(ctx context.Context, reports []lmReport, f *lmstatFlags) error {
	vendorFirst, err := u.vendorFirst()
	if err != nil {
		return err
	}
	lmHeading(u.stdout, u.now())
	var failure error
	var served []*lmSystem
	var licenses []lmLicense
	view, answered := f.View(), false
	for i, r := range reports {
		if i > 0 && f.wantsStatus() {
			fmt.Fprintln(u.stdout, lmBetweenSystems)
		}
		if r.err != nil {
			failure = cmp.Or(failure, u.statusError(ctx, r))
			continue
		}
		licenses = append(licenses, onlyFeature(r.licenses, f.license)...)
		answered = true
		if !f.wantsStatus() {
			continue
		}
		system := systemOf(r.state)
		system.countLicensed(r.licenses)
		system.narrow(f.server)
		writeSystem(u.stdout, system, view)
		if r.state.status.Leader != "" || view.ServersOnly {
			served = append(served, system)
		}
	}
	if !answered {
		return failure
	}
	if f.licenses {
		writeLicenses(u.stdout, licenses, vendorFirst)
	}
	switch {
	case f.wantsStatus() && len(served) == 0:
		return lmVendorGone.exit()
	case f.license != "" && len(licenses) == 0:
		return u.noSuch(f.license, lmNoFeature)
	case view.Vendor != "" && !slices.ContainsFunc(served, func(s *lmSystem) bool { return s.hasVendor(view.Vendor) }):
		return u.noSuch(view.Vendor, lmVendorGone)
	case view.Feature != "" && !slices.ContainsFunc(served, func(s *lmSystem) bool { return s.has(view.Feature) }):
		return u.noSuch(view.Feature, lmNoFeature)
	}
	return nil
}

// vendorFirst reports whether lmstat -i prints the vendor before the expiry. The setting is an environment variable,
// because the tools that need it run lmstat with fixed flags.
func (u *lmutil) vendorFirst() (bool, error) {
	const name = "SEATKEEPER_LMSTAT_COLUMNS"
	switch value, _ := u.LookupEnv(name); value {
	case "", "expires-first":
		return false, nil
	case "vendor-first":
		return true, nil
	default:
		return false, cli.Exitf(cli.ExitConfig, "%s is %.40q: use expires-first or vendor-first", name, value)
	}
}

// noSuch prints an error for a requested vendor or feature that does not exist.
func (u *lmutil) noSuch(name string, why *lmError) error {
	fmt.Fprintf(u.stdout, "lmstat: %s: %v\n", name, why)
	return why.exit()
}

// The narrow method removes all servers except the named server from the output. If no server has that name, all
// servers are kept.
func (s *lmSystem) narrow(server string) {
	if server == "" {
		return
	}
	for _, n := range s.Nodes {
		if n.isCalled(server) {
			s.Nodes = []lmNode{n}
			return
		}
	}
}

func (s *lmSystem) has(feature string) bool {
	for _, d := range s.Vendors {
		for _, f := range d.Features {
			if f.Name == feature {
				return true
			}
		}
	}
	return false
}

func (s *lmSystem) hasVendor(name string) bool {
	return slices.ContainsFunc(s.Vendors, func(d *lmVendor) bool { return d.Name == name })
}

// statusError prints lmstat's error for a license server system that could not be queried, and returns the exit status.
func (u *lmutil) statusError(ctx context.Context, r lmReport) error {
	text, exit := cli.OneLine(r.err.Error()), error(&cli.ExitError{Code: cli.ExitError1})
	var settings *cli.ExitError
	if why := u.why(ctx, r.err); why != nil {
		text, exit = why.text, why.exit()
	} else if errors.As(r.err, &settings) && (settings.Code == cli.ExitConfig || settings.Code == cli.ExitUsage) {
		exit = r.err
	}
	fmt.Fprintf(u.stdout, "\nError getting status: %s\n", text)
	if u.several || r.missing != nil {
		fmt.Fprintf(u.stdout, "License path: %s\n", r.text)
	}
	return exit
}

func onlyFeature(list []lmLicense, name string) []lmLicense {
	var out []lmLicense
	for _, l := range list {
		if name == "" || l.Feature == name {
			out = append(out, l)
		}
	}
	return out
}

// lmToolVersion returns the program's version in the form vA.B.C.
func lmToolVersion() string {
	v := strings.Split(strings.TrimPrefix(lmServerVersion(cli.BuildVersion()), "v"), ".")
	for len(v) < 3 {
		v = append(v, "0")
	}
	return "v" + strings.Join(v[:3], ".")
}

// lmBuild returns the build number, which is the fourth component of the version, or 0 if there is none.
func lmBuild() string {
	if v := strings.Split(strings.TrimPrefix(lmServerVersion(cli.BuildVersion()), "v"), "."); len(v) > 3 {
		return v[3]
	}
	return "0"
}

func lmArch() string { return runtime.GOOS + "_" + runtime.GOARCH }
