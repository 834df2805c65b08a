package flexnet

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/dns"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// pathEntry is one license server system (a single server or a cluster) on a search path.
type pathEntry struct {
	text      string   // the entry as the user wrote it
	addresses string   // the servers, in the format of --addr
	missing   *lmError // set if the entry names no server
}

// searchPath returns the license server systems to query. The -c option takes precedence, followed by Seatkeeper's
// address setting, FlexNet's environment variables and a saved connection.
func (u *lmutil) searchPath(list string) []pathEntry {
	if list == "" && u.Cfg.Origin["client.addr"] == u.Cfg.Client.SavedIn {
		list = u.pathVariables()
	}
	if list == "" {
		return []pathEntry{{text: u.Cfg.Client.Addr, addresses: u.Cfg.Client.Addr}}
	}
	var path []pathEntry
	for _, text := range LmEntries(list) {
		for _, e := range systemsOf(text) {
			e.addresses = lmSecured(e.addresses, u.Cfg.Client)
			if e.missing != nil || !slices.ContainsFunc(path, func(x pathEntry) bool { return x.addresses == e.addresses }) {
				path = append(path, e)
			}
		}
	}
	if len(path) == 0 {
		return []pathEntry{{text: list, missing: lmNoFile}}
	}
	return path
}

// pathVariables joins the values of all VENDOR_LICENSE_FILE variables, followed by LM_LICENSE_FILE.
func (u *lmutil) pathVariables() string {
	const general = "LM_LICENSE_FILE"
	var names, values []string
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasSuffix(name, "_LICENSE_FILE") && name != general {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range append(names, general) {
		if value, _ := u.LookupEnv(name); value != "" {
			values = append(values, value)
		}
	}
	return strings.Join(values, ";")
}

// systemsOf resolves one entry of a search path. If the entry is a directory, each *.lic file with SERVER lines in that
// directory describes a separate license server system.
func systemsOf(text string) (found []pathEntry) {
	if connection.In(text) {
		return []pathEntry{{text: connection.Redact(text), addresses: text}}
	}
	entries, err := os.ReadDir(text)
	if err != nil {
		return []pathEntry{serversOf(text)}
	}
	none := pathEntry{text: text, missing: lmNoFile}
	for _, file := range entries {
		if !strings.EqualFold(filepath.Ext(file.Name()), ".lic") {
			continue
		}
		if e := serversOf(filepath.Join(text, file.Name())); e.missing == lmNoServer {
			none.missing = lmNoServer
		} else {
			found = append(found, e)
		}
	}
	if len(found) == 0 {
		return []pathEntry{none}
	}
	return found
}

// serversOf returns the servers of one license server system, given a comma-separated list of addresses and license
// files.
func serversOf(text string) pathEntry {
	parts := config.SplitList(text)
	if _, err := os.Stat(text); err == nil {
		parts = []string{text}
	}
	var servers []string
	missing := lmNoFile
	for _, part := range parts {
		if isAddress(part) {
			servers = append(servers, part)
		} else if data, err := fileio.ReadLimited(part, license.MaxImportBytes); err == nil {
			servers, missing = append(servers, ServerLines(data)...), lmNoServer
		}
	}
	if len(servers) == 0 {
		return pathEntry{text: text, missing: missing}
	}
	return pathEntry{text: text, addresses: strings.Join(servers, ",")}
}

func isAddress(s string) bool {
	return strings.Contains(s, "@") && !strings.ContainsAny(s, `/\`) || hostAndPort().MatchString(s)
}

// LmEntries splits a search path into its entries at colons and semicolons.
func LmEntries(list string) (entries []string) {
	for part := range strings.SplitSeq(list, ";") {
		for i, piece := range strings.Split(part, ":") {
			if i > 0 && colonInside(entries[len(entries)-1], piece) {
				entries[len(entries)-1] += ":" + piece
			} else {
				entries = append(entries, strings.TrimSpace(piece))
			}
		}
	}
	return slices.DeleteFunc(entries, func(s string) bool { return s == "" })
}

// colonInside reports whether a colon belongs to a search path entry instead of separating two entries. Examples are
// host:port, [::1], https://host and C:\dir.
func colonInside(before, after string) bool {
	before = strings.TrimSpace(before[strings.LastIndexByte(before, ',')+1:])
	after, _, _ = strings.Cut(after, ",")
	_, notPort := strconv.ParseUint(after, 10, 16)
	drive := len(before) == 1 && before != "." && strings.IndexAny(after, `/\`) == 0
	return notPort == nil || drive || before == "http" || before == "https" || strings.Count(before, "[") > strings.Count(before, "]")
}

// hostAndPort matches an address in the format of --addr.
var hostAndPort = lazyregexp.New(`^(https?://.+|[^/\\]+:\d+)$`)

// ServerLines returns the addresses in the "SERVER host hostid [port]" lines of a license file.
func ServerLines(file []byte) (list []string) {
	for _, s := range license.ListFlexNetServers(file) {
		list = append(list, net.JoinHostPort(s.Host, cmp.Or(s.Port, strconv.Itoa(config.APIPort))))
	}
	return list
}

// lmSecured gives each server the scheme that the client settings imply, because FlexNet's port@host syntax and SERVER lines
// have none.
func lmSecured(servers string, settings config.Client) string {
	switch addr := strings.ToLower(settings.Addr); {
	case settings.CACert != "" || settings.ClientCert != "" || strings.Contains(addr, "https://"):
		return config.SecureAddresses(servers)
	case settings.Token != "" && strings.Contains(addr, "http://"):
		return config.AddScheme("http://", servers)
	}
	return servers
}

// lmError is an error with FlexNet's text and code. As in FlexNet, the exit status for an error is 256 minus the
// absolute value of its code.
type lmError struct {
	code int
	text string
}

func (e *lmError) Error() string { return e.text }

func (e *lmError) exit() error { return &cli.ExitError{Code: 256 + e.code} }

// These errors use FlexNet's exact wording.
var (
	lmNoFile      = &lmError{-1, "Cannot find license file. (-1,359)"}
	lmSyntax      = &lmError{-2, "Invalid license file syntax. (-2,413)"}
	lmNoServer    = &lmError{-13, "No SERVER lines in license file. (-13,66)"}
	lmNoFeature   = &lmError{-18, "License server system does not support this feature. (-18,327)"}
	lmNeverOut    = &lmError{-41, "Feature was never checked out. (-41,219)"}
	lmNotAdmin    = &lmError{-63, "You are not a license administrator. (-63,294)"}
	lmTooSoon     = &lmError{-64, "lmremove too soon. (-64,270)"}
	lmVendorGone  = &lmError{-97, "The desired vendor daemon is down. (-97,121)"}
	lmCannotReach = &lmError{-15, `Cannot connect to license server system. (-15,570:115 "Operation now in progress")`}
	lmRefusedConn = &lmError{-15, `Cannot connect to license server system. (-15,570:111 "Connection refused")`}
	lmHostDown    = &lmError{-96, `License server machine is down or not responding. (-96,7:2 "No such file or directory")`}
)

// probeTimeout limits the test connection that is made to find out why a cluster is unreachable.
const probeTimeout = 500 * time.Millisecond

// whyUnreachable returns the FlexNet error for an unreachable cluster. The error depends on how a test connection to
// the first address fails.
func whyUnreachable(ctx context.Context, addresses []string) *lmError {
	if len(addresses) == 0 {
		return lmRefusedConn
	}
	address, _, err := client.HostPort(addresses[0])
	if err != nil {
		return lmHostDown
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	c, err := dns.Dial(ctx, new(net.Dialer), address)
	var unresolved *net.DNSError
	switch {
	case err == nil:
		c.Close() // the port is open, but the server did not respond as a cluster
		return lmVendorGone
	case errors.As(err, &unresolved):
		return lmHostDown
	case connection.IsRefused(err):
		return lmRefusedConn
	}
	return lmCannotReach
}
