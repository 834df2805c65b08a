package connection

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// vendorFileName matches the name of a vendor's file. The prefix avoids names that Windows reserves, such as aux.txt.
var vendorFileName = lazyregexp.New(`^connection-([a-z0-9_]{1,128})\.txt$`)

// VendorFile returns the path of a vendor's file, which is next to the given UserFile or MachineFile. It returns "" if
// that path is empty or no license can have such a vendor. Letter case is ignored, as it is by many file systems.
func VendorFile(general, vendor string) string {
	name := "connection-" + strings.ToLower(vendor) + ".txt"
	if general == "" || !vendorFileName().MatchString(name) {
		return ""
	}
	return filepath.Join(filepath.Dir(general), name)
}

// Files returns the paths to give to Find for a program of the given vendors, in the order of their precedence.
func Files(env Lookup, vendors []string) (paths []string) {
	general := []string{UserFile(env), MachineFile(env)}
	for _, file := range general {
		for _, vendor := range vendors {
			paths = append(paths, VendorFile(file, vendor))
		}
	}
	return append(paths, general...)
}

// VendorOf returns the vendor whose file a path is, or "".
func VendorOf(path string) string {
	if match := vendorFileName().FindStringSubmatch(filepath.Base(path)); match != nil {
		return match[1]
	}
	return ""
}

// Fixed reports whether a saved string keeps its access token and its tenant, whatever the general variables and the configuration
// file say. Those are meant for the site's own cluster, whose string is in the UserFile or the MachineFile. Someone else may run a
// vendor's cluster, so it never gets their token. A program's own file can have either kind of string.
func Fixed(env Lookup, text, path string) (token, tenant bool) {
	if text == "" || slices.Contains(Files(env, nil), path) {
		return false, false
	}
	s, _ := Parse(text)
	return s.Token != "" || VendorOf(path) != "", s.Tenant != ""
}

// SavedVendors returns the sorted names of the vendors that have a file for the user or the machine.
func SavedVendors(env Lookup) (vendors []string) {
	for _, file := range Files(env, nil) {
		entries, _ := os.ReadDir(filepath.Dir(file)) // Find does not use an inaccessible directory either
		for _, entry := range entries {
			if vendor := VendorOf(entry.Name()); vendor != "" && file != "" {
				vendors = append(vendors, vendor)
			}
		}
	}
	slices.Sort(vendors)
	return slices.Compact(vendors)
}
