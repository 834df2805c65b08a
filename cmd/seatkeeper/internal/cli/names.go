package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// UnknownName explains an empty result. It returns an error if the cluster does not know the configured tenant, or the
// feature if one is given. It returns nil if the cluster cannot say, for example because the caller lacks the role.
func (a *App) UnknownName(ctx context.Context, c *Conn, feature string) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if err := a.unknownTenant(ctx, c); err != nil || feature == "" {
		return err
	}
	features, err := a.features(ctx, c, false)
	if err != nil || slices.Contains(features, feature) {
		return nil
	}
	advice := suggestFeature(feature, features)
	if advice == "" {
		advice = ": run `seatkeeper status` to list the licensed features"
	}
	return fmt.Errorf("no license of tenant %s has the feature %q%s", a.Cfg.Client.Tenant, feature, advice)
}

// WarnOfUnknownName is like UnknownName, for commands where an unknown name need not be a mistake. For example, usage
// reports may name a feature whose license was removed.
func (a *App) WarnOfUnknownName(ctx context.Context, c *Conn, feature string) {
	if err := a.UnknownName(ctx, c, feature); err != nil {
		a.Warnf("%v", err)
	}
}

func (a *App) unknownTenant(ctx context.Context, c *Conn) error {
	name := a.Cfg.Client.Tenant
	if name == lease.DefaultTenant || name == "" {
		return nil
	}
	list, err := c.Client.Tenants().TenantList(ctx, &pb.TenantListRequest{Tenant: name})
	if err != nil || slices.ContainsFunc(list.Tenants, func(t *pb.TenantUse) bool { return t.Known }) {
		return nil
	}
	return UnknownTenant(ctx, c, name)
}

// UnknownTenant returns the error for a tenant that the cluster does not know, with a suggestion if there is one.
func UnknownTenant(ctx context.Context, c *Conn, name string) error {
	advice := cmp.Or(suggestTenant(ctx, c, name), ": run `seatkeeper tenant list` to see the tenants")
	return fmt.Errorf("unknown tenant %q%s", name, advice)
}

// WarnOfSimilarTenant is for commands that may name a tenant for the first time. It prints a warning if the tenant is
// new and its name resembles that of a known tenant.
func (a *App) WarnOfSimilarTenant(ctx context.Context, c *Conn, name string) {
	if name == "" || name == lease.DefaultTenant {
		return
	}
	if advice := suggestTenant(ctx, c, name); advice != "" {
		a.Warnf("tenant %q is new%s", name, advice)
	}
}

// suggestTenant returns a suggestion of known tenants with a similar name. It returns "" if the name is itself known, or
// if the tenants fill more than one page, because the name may then be on another page.
func suggestTenant(ctx context.Context, c *Conn, name string) string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	list, _ := c.Client.Tenants().TenantList(ctx, &pb.TenantListRequest{})
	names := []string{lease.DefaultTenant}
	for _, t := range list.GetTenants() {
		if t.Known {
			names = append(names, t.Name)
		}
	}
	if list.GetNext() != "" || slices.Contains(names, name) {
		return ""
	}
	return DidYouMean(Similar(name, names))
}

// features returns the names of the configured tenant's features, in order.
func (a *App) features(ctx context.Context, c *Conn, stale bool) (names []string, err error) {
	status, err := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: a.Cfg.Client.Tenant, Stale: stale})
	for _, p := range status.GetPools() {
		names = append(names, p.Feature)
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

func suggestFeature(typed string, features []string) string {
	name, _ := lease.SplitItem(typed)
	return DidYouMean(Similar(name, features))
}

// suggestNames adds a suggestion to the error of a request for an unknown feature. The features are the command's
// arguments.
func (a *App) suggestNames(ctx context.Context, cmd *cobra.Command, err error) {
	r, ok := errors.AsType[*Refused](err)
	if !ok || r.Reason != string(lease.NoFeature) || a.Cfg == nil {
		return
	}
	c, err := DialCluster(a.Cfg.Client, lookupTimeout)
	if err != nil {
		return
	}
	defer c.Close()
	message := strings.Replace(r.Message, remedy(&client.Error{Reason: lease.NoFeature}), "", 1)
	if err := a.unknownTenant(ctx, c); err != nil {
		r.Message = message + "; " + err.Error()
		return
	}
	features, _ := a.features(ctx, c, true)
	for _, item := range config.SplitList(strings.Join(cmd.Flags().Args(), ",")) {
		item, _, _ = strings.Cut(item, "=")
		name, _ := lease.SplitItem(item)
		named := slices.Contains(strings.Fields(message), name)
		if advice := suggestFeature(item, features); named && advice != "" && !slices.Contains(features, name) {
			r.Message = message + advice
			return
		}
	}
}
