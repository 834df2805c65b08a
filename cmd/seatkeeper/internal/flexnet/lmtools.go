package flexnet

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/hint"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// LmList extracts -c LIST from a tool's arguments and returns the remaining arguments.
func LmList(args []string) (list string, rest []string) {
	for i := 0; i < len(args); i++ {
		if args[i] == "-c" && i+1 < len(args) {
			i++
			list = args[i]
			continue
		}
		if value, ok := strings.CutPrefix(args[i], "-c"); ok && strings.ContainsAny(value, "@./") {
			list = value
			continue
		}
		rest = append(rest, args[i])
	}
	return list, rest
}

// lmver prints the version of this program.
func (u *lmutil) lmver(context.Context, []string) error {
	fmt.Fprintf(u.stdout, "lmver - Seatkeeper lmstat-format view\nSeatkeeper %s build %s (%s)\n", lmToolVersion(), lmBuild(), lmArch())
	return nil
}

// lmhostid prints the host ID that FlexNet would use for this machine. Seatkeeper licenses never use that ID.
func (u *lmutil) lmhostid(_ context.Context, args []string) error {
	id, bare := strings.Join(etherIDs(), " "), false
	for _, arg := range args {
		switch arg {
		case "-n":
			bare = true
		case "-ether", "-utf8":
		case "-hostname":
			id = "HOSTNAME=" + config.OSHost()
		case "-user":
			id = "USER=" + config.OSUser()
		case "-display":
			display, _ := u.LookupEnv("DISPLAY")
			id = "DISPLAY=" + cmp.Or(display, "/dev/tty")
		case "-internet", "v4":
			id = "INTERNET=" + firstUnicastIPv4()
		default:
			return cli.Exitf(cli.ExitError1, "lmhostid: unknown host ID type %.40q; use -ether, -hostname, -user, -display or -internet, and add -n to print only the ID", arg)
		}
	}
	if bare {
		if strings.Contains(id, " ") {
			id = strconv.Quote(id)
		}
		fmt.Fprintln(u.stdout, id)
		return nil
	}
	fmt.Fprintf(u.stdout, "lmhostid - Seatkeeper lmstat-format view\nThe FlexNet host ID of this machine is %q\n", id)
	fmt.Fprintln(u.stdout, "Seatkeeper does not use this ID. To bind a license to a cluster or a machine, use seatkeeper license request.")
	return nil
}

func etherIDs() (ids []string) {
	all, _ := net.Interfaces()
	for _, i := range all {
		if len(i.HardwareAddr) == 6 && i.Flags&net.FlagLoopback == 0 {
			ids = append(ids, strings.ReplaceAll(i.HardwareAddr.String(), ":", ""))
		}
	}
	return ids
}

func firstUnicastIPv4() string {
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() && n.IP.To4() != nil {
			return n.IP.String()
		}
	}
	return "127.0.0.1"
}

// lmdown always fails, because nodes must be stopped one at a time by the service manager that started them.
func (u *lmutil) lmdown(context.Context, []string) error {
	fmt.Fprintln(u.stdout, "lmdown: refused: a Seatkeeper cluster cannot be shut down remotely. Stop one node at a time "+hint.StopNode+
		". Before you stop the leader, run seatkeeper operator raft transfer-leader.")
	return &cli.ExitError{Code: cli.ExitNotAllowed}
}

// lmreread changes nothing, because Seatkeeper stores licenses in the replicated state and has no file to reread. The
// -c option of lmreread only selects which servers to contact.
func (u *lmutil) lmreread(ctx context.Context, args []string) error {
	list, _ := LmList(args)
	fmt.Fprintln(u.stdout, "lmreread - Seatkeeper lmstat-format view")
	defer fmt.Fprintln(u.stdout, "To install a changed license file, run: seatkeeper license apply FILE --replace (convert a FlexNet file first with seatkeeper license import)")
	return u.onPath(list, allSystems, func(u *lmutil) error {
		installed, err := u.licenses(ctx)
		if err != nil {
			return u.fail(ctx, "lmreread", err)
		}
		fmt.Fprintf(u.stdout, "nothing to read again: %s installed in the cluster.\n", cli.Plural(len(installed), "feature line"))
		return nil
	})
}

// lmcksum lists the entries of the FlexNet or Seatkeeper license file that -c names. Without a file, lmcksum lists the
// entries of the installed licenses. lmcksum prints no checksums. Installed licenses were verified when they were
// applied, and Seatkeeper cannot verify FlexNet's signatures.
func (u *lmutil) lmcksum(ctx context.Context, args []string) error {
	list, _ := LmList(args)
	fmt.Fprintln(u.stdout, "lmcksum - Seatkeeper lmstat-format view")
	if list != "" && !strings.Contains(list, "@") {
		return u.lmcksumFile(ctx, list)
	}
	return u.onPath(list, allSystems, func(u *lmutil) error {
		lines, err := u.allLicenses(ctx, nil)
		if err != nil {
			return u.fail(ctx, "lmcksum", err)
		}
		writeCksums(u.stdout, lines)
		return nil
	})
}

func writeCksums(w io.Writer, lines []lmLicense) {
	seen := map[string]bool{}
	for _, l := range lines {
		if l.Expiry == "" {
			continue
		}
		word := "FEATURE"
		if seen[l.Feature] {
			word = "INCREMENT"
		}
		seen[l.Feature] = true
		fmt.Fprintf(w, "%s %s %s %s %s %s\n", word, l.Feature, l.Vendor, l.Version, l.Expiry, lmCount(l.Count))
	}
}

// lmcksumFile lists the entries of one license file. lmcksumFile fails with FlexNet error -2 if an entry has missing
// fields.
func (u *lmutil) lmcksumFile(ctx context.Context, name string) error {
	data, err := fileio.ReadLimited(name, license.MaxImportBytes)
	if err != nil {
		return u.fail(ctx, "lmcksum", lmNoFile)
	}
	fmt.Fprintln(u.stdout, name)
	if l, _, err := license.Inspect(data); err == nil {
		writeCksums(u.stdout, licenseLines(l))
		return nil
	}
	bad := false
	for _, l := range license.ListFlexNet(data) {
		bad = bad || l.Problem != ""
		if l.Problem != "" {
			fmt.Fprintf(u.stdout, "line %d: %s\n", l.Line, l.Problem)
			continue
		}
		fmt.Fprintf(u.stdout, "%s %s %s %s %s %s\n", l.Keyword, l.Feature, l.Vendor, l.Version, l.Expiry, l.Count)
	}
	if bad {
		return lmSyntax.exit()
	}
	return nil
}

func licenseLines(l lease.License) (list []lmLicense) {
	for i := range l.Entitlements {
		e := &l.Entitlements[i]
		x := lmLicense{lmFeatureName(e.Feature), lmVersionOf(e.Version), lmVendorName(l.Vendor), e.Count, lmNever}
		if e.Expiry != 0 {
			x.Expiry = lmExpiry(e.Expiry.Time().Format(time.RFC3339), license.FormatZone(e.Zone))
		}
		if e.Uncounted {
			x.Count = 0
		}
		list = append(list, x)
	}
	return list
}

func lmCount(n int) string {
	if n == 0 {
		return "uncounted"
	}
	return fmt.Sprint(n)
}

// lmdiag reports, for each feature, whether the current user could check out a seat on this host now.
func (u *lmutil) lmdiag(ctx context.Context, args []string) error {
	list, rest := LmList(args)
	var only string
	for _, word := range rest {
		if !strings.HasPrefix(word, "-") {
			only, _, _, _ = lease.SplitSelector(word)
		}
	}
	return u.onPath(list, allSystems, func(u *lmutil) error { return u.diagnose(ctx, only) })
}

func (u *lmutil) diagnose(ctx context.Context, only string) error {
	const rule = "-----------------------------------------------------"
	fmt.Fprintf(u.stdout, "lmdiag - Seatkeeper lmstat-format view\n%s\nLicense file: %s\n%s\n", rule, u.settings.Addr, rule)
	lines, err := u.allLicenses(ctx, nil)
	if err != nil {
		return u.fail(ctx, "lmdiag", err)
	}
	shown := map[string]bool{}
	for _, l := range lines {
		key := l.Feature + " " + l.Version
		if only != "" && l.Feature != only || shown[key] {
			continue
		}
		shown[key] = true
		fmt.Fprintln(u.stdout, lmTerms(l.Feature, l.Version, l.Vendor, l.Expiry))
		if l.Version == view.Unknown {
			l.Version = ""
		}
		answer, err := inScope(ctx, u, func() (*pb.PreviewResponse, error) {
			user := cmp.Or(u.caller.GetUser(), config.OSUser())
			return u.conn.Seats.Preview(ctx, &pb.PreviewRequest{Tenant: u.tenant(), Feature: l.Feature, Version: l.Version, User: user, Host: config.OSHost()})
		})
		if err != nil {
			return u.fail(ctx, "lmdiag", cli.APIError(err))
		}
		if answer.Granted {
			fmt.Fprintf(u.stdout, "  floating license\n\nThis license can be checked out\n%s\n", rule)
			continue
		}
		for _, it := range answer.Items {
			fmt.Fprintf(u.stdout, "  floating license\n\nThis license cannot be checked out because:\n    %s (%s)\n%s\n", it.Message, it.Reason, rule)
		}
	}
	if only != "" && len(shown) == 0 {
		fmt.Fprintf(u.stdout, "%s: %v\n", only, lmNoFeature)
		return lmNoFeature.exit()
	}
	return nil
}
