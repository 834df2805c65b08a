package mirrors

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	projectPrefix = lease.MirrorProjectPrefix
	// A policy with mirror reservations ends with an empty group whose name starts with versionGroup. The rest of that
	// name is the policy version that administrators see. Because the version is stored inside the policy, it is
	// updated atomically with the rules.
	versionGroup = "mirror:site-version-"
)

var nameForm = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,39}$`)

// CheckName checks that a mirror's name can be used in a project name, a license ID and a metric label.
func CheckName(name string) error {
	if !nameForm.MatchString(name) {
		return fmt.Errorf("%.60q: use 1 to 40 lowercase letters, digits, _ and -", name)
	}
	return nil
}

// Project returns the name that a mirror uses as the project and the instance ID of its leases.
func Project(mirror string) string { return projectPrefix + mirror }

// split separates a stored policy into the administrator's policy and the reservations that mirrors have added.
func split(stored lease.Policy) (site lease.Policy, reservations []lease.Rule) {
	last := len(stored.Groups) - 1
	if last < 0 {
		return stored, nil
	}
	version, marked := strings.CutPrefix(stored.Groups[last].Name, versionGroup)
	if !marked {
		return stored, nil
	}
	site = stored
	site.Version, _ = strconv.ParseUint(version, 10, 64)
	site.Groups, site.Rules = append([]lease.PolicyGroup(nil), stored.Groups[:last]...), nil
	for _, r := range stored.Rules {
		if r.Kind == lease.RuleReserve && r.Who.Type == lease.SubjectProject && strings.HasPrefix(r.Who.Name, projectPrefix) {
			reservations = append(reservations, r)
		} else {
			site.Rules = append(site.Rules, r)
		}
	}
	return site, reservations
}

// join combines the administrator's policy and the mirrors' reservations into the policy that is stored.
func join(site lease.Policy, reservations []lease.Rule) lease.Policy {
	site.Groups = append(slices.Clip(site.Groups), lease.PolicyGroup{Name: versionGroup + strconv.FormatUint(site.Version, 10)})
	site.Rules = slices.Concat(site.Rules, reservations)
	return site
}

// SitePolicy returns a stored policy as the administrator applied it. The result has the original version number and
// none of the mirrors' reservations.
func SitePolicy(stored lease.Policy) lease.Policy {
	site, _ := split(stored)
	return site
}

// ReplaceSitePolicy rewrites an administrator's ApplyPolicy command so that it preserves the mirrors' reservations.
func ReplaceSitePolicy(stored lease.Policy, cmd lease.ApplyPolicy) (lease.ApplyPolicy, error) {
	site, reservations := split(stored)
	if cmd.Expected != lease.AnyVersion && cmd.Expected != site.Version {
		return cmd, &lease.Refusal{Reason: lease.StaleRequest, Final: true, Message: fmt.Sprintf(
			"nothing was applied: the policy of tenant %s now has version %d, not %d; review it with `seatkeeper policy show` and apply again", site.Tenant, site.Version, cmd.Expected)}
	}
	cmd.Expected, cmd.Policy.Version = stored.Version, site.Version
	switch {
	case reflect.DeepEqual(cmd.Policy, site):
		cmd.Policy = stored
	case len(reservations) > 0:
		cmd.Policy.Version = stored.Version + 1
		cmd.Policy = join(cmd.Policy, reservations)
	}
	return cmd, nil
}

// Reserved returns the number of seats that a mirror has reserved for each feature.
func Reserved(stored lease.Policy, mirror string) map[string]int32 {
	seats := map[string]int32{}
	_, reservations := split(stored)
	for _, r := range reservations {
		if r.Who.Name == Project(mirror) {
			seats[r.Feature] = int32(r.Seats)
		}
	}
	return seats
}

// Reserve returns a copy of the policy in which a mirror's reservations are set to the given seat counts. A count of 0
// removes a reservation.
func Reserve(stored lease.Policy, mirror string, seats map[string]int32) (next lease.Policy, changed bool) {
	before := Reserved(stored, mirror)
	after := maps.Clone(before)
	maps.Copy(after, seats)
	maps.DeleteFunc(after, func(_ string, n int32) bool { return n == 0 })
	who := lease.Subject{Type: lease.SubjectProject, Name: Project(mirror)}
	site, reservations := split(stored)
	reservations = slices.DeleteFunc(reservations, func(r lease.Rule) bool { return r.Who == who })
	for _, feature := range slices.Sorted(maps.Keys(after)) {
		reservations = append(reservations, lease.Rule{Kind: lease.RuleReserve, Feature: feature, Who: who, Seats: int(after[feature])})
	}
	return join(site, reservations), !maps.Equal(before, after)
}
