package licenses

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/policyinput"
	"github.com/seatkeeper/seatkeeper/internal/timetext"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// importFlags holds the flags of "license import". Most of the flags supply information that a FlexNet license file
// does not contain.
type importFlags struct {
	id, cluster, issued, tz, profile, vendor, out, account string
	strict                                                 bool
	optionsFiles                                           []string
}

func licenseImportCommand(a *cli.App) *cobra.Command {
	var f importFlags
	cmd := &cobra.Command{
		Use:   "import FILE... --id ID",
		Short: "Convert FlexNet license files into a license document for signing",
		Long: `Reads FlexNet license files and writes an unsigned license document. It also
writes an import report that shows how each line was converted, or why it was
not. Seatkeeper cannot verify the signatures in FlexNet files, so review the
document and then sign it with your own key ("seatkeeper license sign").

The document is written to stdout or --out, and the import report to stderr or
--account. With -o json or -o yaml, stdout gets both as one object.

Each vendor gets its own document. If the files contain several vendors, select
one with --vendor, or write all documents to a directory with --out DIR/. If a
vendor's lines are too large for one license, they are split into several
documents, which also needs --out DIR/.`,
		Example: `  seatkeeper license import license.dat --id site-4711 --tz +01:00 --out site.txt
  seatkeeper license sign site.txt --key acme.signer.key --out site.lic
  seatkeeper license apply site.lic`,
		Annotations: cli.Traits(cli.PerTenant, cli.Offline),
		Args:        cobra.MinimumNArgs(1),
		RunE:        func(_ *cobra.Command, args []string) error { return importLicenses(a, args, f) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.id, "id", "", "license ID (required); use the same ID when you import the file again")
	flags.StringVar(&f.cluster, "cluster", "any", "ID of the only cluster that may use the license")
	flags.StringVar(&f.issued, "issued", "", "issue date, such as 2026-02-10 (default today)")
	flags.StringVar(&f.tz, "tz", "+00:00", "UTC offset of the FlexNet server, used to interpret the dates in the files")
	flags.StringVar(&f.profile, "profile", "default", "profile that sets the lease TTL and grace period: "+strings.Join(license.ProfileNames(), ", "))
	flags.StringVar(&f.vendor, "vendor", "", "write the document of this vendor only")
	flags.StringVar(&f.out, "out", "", "write the document to this file, or into this directory if the name ends with / (default stdout)")
	flags.StringVar(&f.account, "account", "", "write the import report to this file (default stderr)")
	flags.StringArrayVar(&f.optionsFiles, "options", nil, "FlexNet options file; license lines that its rules select get separate pools (repeatable)")
	flags.BoolVar(&f.strict, "strict", false, "exit with an error if any line could not be imported")
	cli.Stdio.Mark(cmd, "out", "account", "options")
	return cmd
}

func importLicenses(a *cli.App, args []string, f importFlags) error {
	options, err := f.options(a.Cfg.Client.Tenant, time.Now())
	if err != nil {
		return err
	}
	if f.account == "-" && (f.out == "" || f.out == "-") {
		return cli.Usagef("the document and the import report cannot both go to stdout: add --out FILE, or omit --account")
	}
	options.Policy = &lease.Policy{}
	for _, name := range f.optionsFiles {
		src, _, err := policyinput.ReadValid(a, name, true)
		if err != nil {
			return err
		}
		options.Policy.Rules = append(options.Policy.Rules, src.Policy.Rules...)
	}
	var sources []license.Source
	for _, name := range args {
		data, err := a.ReadFile(name, license.MaxImportBytes)
		if err != nil {
			return err
		}
		sources = append(sources, license.Source{Name: filepath.Base(name), Data: data})
	}
	m, failure := license.ImportFlexNet(sources, options)
	m.Keep(f.vendor)
	text := a.Tabular()
	if !text {
		if err := a.Print(importAnswerOf(&m), nil); err != nil {
			return err
		}
	}
	if text || f.account != "" && f.account != "-" {
		if err := writeImportReport(a, &m, f.account); err != nil {
			return err
		}
	}
	if failure == nil && (text || f.out != "" && f.out != "-") {
		failure = writeDocuments(a, &m, f)
	}
	switch n := m.Summary(); {
	case failure != nil:
		return cli.Exitf(cli.ExitError1, "%s: %w", strings.Join(args, " "), failure)
	case f.strict && n[license.NotTaken]+n[license.NotKnown] > 0:
		return cli.Exitf(cli.ExitError1, "%s could not be imported: see the import report", cli.Plural(n[license.NotTaken]+n[license.NotKnown], "line"))
	}
	return nil
}

func (f *importFlags) options(tenant string, now time.Time) (o license.ImportOptions, err error) {
	if f.id == "" {
		return o, cli.Usagef("no license ID: add --id ID, which `license apply --replace` and `license remove` use to identify the license")
	}
	o = license.ImportOptions{ID: f.id, Tenant: tenant, Cluster: f.cluster}
	if o.Cluster == "any" {
		o.Cluster = ""
	}
	if f.issued == "" {
		f.issued = now.UTC().Format(time.DateOnly)
	}
	issued, err := timetext.ParseTime(f.issued, time.UTC)
	if err == nil {
		o.Issued, err = license.ParseDay(issued.Format(time.DateOnly))
	}
	if err != nil {
		return o, cli.Usagef("--issued %w", err)
	}
	if o.Zone, err = license.ParseZone(f.tz); err != nil {
		return o, cli.Usagef("--tz %w", err)
	}
	profile, ok := lease.Profiles[f.profile]
	if !ok {
		return o, cli.Usagef("unknown --profile %s: use one of %s", f.profile, strings.Join(license.ProfileNames(), ", "))
	}
	o.Profile = profile
	return o, nil
}

func writeImportReport(a *cli.App, m *license.Import, file string) error {
	out := a.Stderr
	if file == "-" {
		out = a.Stdout
	} else if file != "" {
		w, err := os.Create(file)
		if err != nil {
			return err
		}
		defer w.Close()
		out = w
	}
	for _, l := range m.Account {
		fmt.Fprintf(out, "%s:%d:%d: %s %s: %s: %s\n", l.File, l.Line, l.Column, l.Keyword, l.Name, l.Outcome, l.Became)
		for _, n := range l.Notes {
			fmt.Fprintf(out, "  %s:%d:%d: %s\n", l.File, n.Line, n.Column, n.Text)
		}
	}
	n := m.Summary()
	_, err := fmt.Fprintf(out, "%s: %d imported, %d not needed, %d replaced by others, %d rejected, %d unknown; %s\n", cli.Plural(len(m.Account), "line"),
		n[license.Imported], n[license.NotNeeded], n[license.Replaced], n[license.NotTaken], n[license.NotKnown], cli.Plural(m.Comments, "comment"))
	return err
}

func writeDocuments(a *cli.App, m *license.Import, f importFlags) error {
	var vendors []string
	for _, d := range m.Documents {
		vendors = append(vendors, d.Vendor)
	}
	vendors = slices.Compact(vendors)
	folder := strings.HasSuffix(f.out, "/") || strings.HasSuffix(f.out, string(os.PathSeparator))
	switch {
	case len(vendors) == 0:
		return fmt.Errorf("no line of vendor %q could be imported", f.vendor)
	case folder:
		return writeToDirectory(a, m.Documents, f.out)
	case len(vendors) > 1:
		return fmt.Errorf("the files contain %d vendors (%s), and each needs its own document: add --vendor NAME or --out DIR/", len(vendors), strings.Join(vendors, ", "))
	case len(m.Documents) > 1:
		return fmt.Errorf("the lines of vendor %s are too large for one license, and need %d documents: add --out DIR/", vendors[0], len(m.Documents))
	case f.out == "" || f.out == "-":
		_, err := a.Stdout.Write(m.Documents[0].Text)
		return err
	}
	return files.WriteNew(f.out, string(m.Documents[0].Text), 0o644)
}

func writeToDirectory(a *cli.App, documents []license.Document, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	names := map[string][]string{} // by vendor
	for _, d := range documents {
		name := d.License.ID + ".txt"
		if err := files.WriteNew(filepath.Join(dir, name), string(d.Text), 0o644); err != nil {
			return err
		}
		names[d.Vendor] = append(names[d.Vendor], name)
	}
	for _, vendor := range slices.Sorted(maps.Keys(names)) {
		if parts := names[vendor]; len(parts) > 1 {
			fmt.Fprintf(a.Stderr, "the lines of vendor %s are too large for one license; sign and apply all of these documents, in this order: %s\n", vendor, strings.Join(parts, ", "))
		}
	}
	return nil
}

// importAnswer is the JSON output of "license import".
type importAnswer struct {
	Documents []importDocument        `json:"documents"`
	Account   []license.LineAccount   `json:"account"`
	Summary   map[license.Outcome]int `json:"summary"`
	Comments  int                     `json:"comments"`
}

type importDocument struct {
	License  string `json:"license"`
	Vendor   string `json:"vendor"`
	Features int    `json:"features"`
	Text     string `json:"text"`
}

func importAnswerOf(m *license.Import) importAnswer {
	answer := importAnswer{Documents: []importDocument{}, Account: m.Account, Summary: m.Summary(), Comments: m.Comments}
	for _, d := range m.Documents {
		answer.Documents = append(answer.Documents, importDocument{d.License.ID, d.Vendor, len(d.License.Entitlements), string(d.Text)})
	}
	return answer
}
