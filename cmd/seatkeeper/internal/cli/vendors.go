package cli

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// This file lets a command choose among the connections that "seatkeeper connect --vendor" has saved.

// AddVendorFlag adds --vendor to a command that has no other use for a vendor than to choose a connection.
func (a *App) AddVendorFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&a.onlyConnectionOf, "vendor", "", "use the connection that is saved for this vendor")
	SelectsConnection.Mark(cmd, "vendor")
}

// selectedVendors returns the names of the vendors in a command's SelectsConnection flag.
func selectedVendors(cmd *cobra.Command) (names []string) {
	f := cmd.Flags().Lookup("vendor")
	if f == nil || !f.Changed || !SelectsConnection.of(f) {
		return nil
	}
	values := []string{f.Value.String()}
	if list, ok := f.Value.(*checkedValue).Value.(pflag.SliceValue); ok {
		values = list.GetSlice()
	}
	for _, value := range values {
		if strings.HasSuffix(value, ".key") {
			key, _ := fileio.ReadLimited(value, files.MaxStateBytes) // the command reports an invalid value
			value, _ = license.KeyID(string(key))
		}
		name, _, _ := strings.Cut(value, "+")
		names = append(names, strings.TrimSpace(name))
	}
	return names
}

func (a *App) warnOfUnusedVendor() {
	if a.onlyConnectionOf == "" {
		return
	}
	if connection.VendorOf(a.Cfg.Client.SavedIn) == "" {
		a.Warnf("--vendor has no effect, because no connection is saved for %s, or another setting gives the address", Printable(a.onlyConnectionOf))
	}
}

// hasOtherAddress reports whether a setting has given the address, so that no saved connection applies.
func (a *App) hasOtherAddress() bool { return a.Cfg.Origin["client.addr"] != a.Cfg.Client.SavedIn }

// FollowVendor moves c to the saved connection that the vendor's programs use, unless another setting gives the address.
func (a *App) FollowVendor(c *Conn, vendor string) error {
	if a.hasOtherAddress() {
		return nil
	}
	a.vendors = []string{vendor}
	cfg, err := a.LoadClientSettings(a.ConfigFile)
	if err != nil || cfg.Client.SavedIn == a.Cfg.Client.SavedIn {
		return err
	}
	c.Close() // its check of the addresses reads a.Cfg
	if err := a.Use(cfg); err != nil {
		return err
	}
	next, err := a.Dial(0)
	if err == nil {
		*c = *next
	}
	return err
}

// offerVendors lists the vendors that have a saved connection, if the command may have gone to the wrong cluster.
func (a *App) offerVendors(cmd *cobra.Command, err error) {
	r, ok := errors.AsType[*Refused](err)
	f := cmd.Flags().Lookup("vendor")
	if !ok || f == nil || !SelectsConnection.of(f) || a.Cfg == nil || a.hasOtherAddress() {
		return
	}
	unconfigured := r.Reason == string(client.Unreachable) && a.Cfg.Client.SavedIn == ""
	if r.Reason != string(lease.NoFeature) && !unconfigured {
		return
	}
	if vendors := connection.SavedVendors(a.LookupEnv); len(vendors) > 0 {
		r.Message += "; to use a vendor's saved connection, add --vendor " + strings.Join(vendors, " or --vendor ")
	}
}
