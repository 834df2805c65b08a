package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/lease"
)

// SetSharedSettings records a fingerprint of each config section that all voters should share, so that a difference
// raises an alarm. Sections that are disabled are left out. The caller must not modify the map afterward. The
// fingerprint of trusted_proxies is empty if the setting need not be compared.
func (n *Node) SetSharedSettings(bySection map[string]string, proxies string) {
	n.faults.setSharedSettings(bySection, proxies)
}

func (f *faults) setSharedSettings(bySection map[string]string, proxies string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.settings = bySection
	f.proxies = proxies
}

func (f *faults) sharedSettings() (bySection map[string]string, proxies string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.settings, f.proxies
}

// settingsAlarms returns an alarm if the voters differ in their shared settings.
func (f *faults) settingsAlarms() []lease.Alarm {
	servers := f.node.configuration().Servers
	byVoter := map[string]map[string]string{}
	proxiesByVoter := map[string]map[string]string{}
	nameDaysByVoter := map[string]map[string]string{}
	f.mu.Lock()
	for _, s := range servers {
		id := string(s.ID)
		settings, proxies, nameDays := f.said[id].Settings, f.said[id].Proxies, f.said[id].NameDays
		if id == f.node.id {
			settings, proxies = f.settings, f.proxies
			nameDays = &f.node.cfg.History.NameDays
		}
		if s.Suffrage == raft.Voter && settings != nil {
			byVoter[id] = settings
		}
		if s.Suffrage == raft.Voter && proxies != "" {
			proxiesByVoter[id] = map[string]string{"trusted_proxies": proxies}
		}
		if s.Suffrage == raft.Voter && nameDays != nil {
			nameDaysByVoter[id] = map[string]string{}
			if *nameDays != 0 {
				nameDaysByVoter[id]["history.name_days"] = strconv.Itoa(*nameDays)
			}
		}
	}
	f.mu.Unlock()
	differences := slices.Concat(settingsDifferences(byVoter), settingsDifferences(proxiesByVoter), settingsDifferences(nameDaysByVoter))
	if len(differences) == 0 {
		return nil
	}
	text := fmt.Sprintf("the voters have different settings, so the cluster's behavior depends on which node is the leader (%s)",
		strings.Join(differences, "; "))
	return []lease.Alarm{{Kind: AlarmSettings, Text: text}}
}

// settingsDifferences describes each section in which the voters differ. It names the voters that lack the section, or
// else the smallest group of voters with equal settings.
func settingsDifferences(byVoter map[string]map[string]string) (list []string) {
	sections := map[string]string{}
	for _, settings := range byVoter {
		maps.Copy(sections, settings)
	}
	for _, section := range slices.Sorted(maps.Keys(sections)) {
		groups := map[string][]string{}
		for _, id := range slices.Sorted(maps.Keys(byVoter)) {
			fingerprint := byVoter[id][section]
			groups[fingerprint] = append(groups[fingerprint], id)
		}
		if lacking := groups[""]; len(lacking) > 0 {
			list = append(list, fmt.Sprintf("%s is not set on %s", section, strings.Join(lacking, ", ")))
		} else if len(groups) > 1 {
			list = append(list, fmt.Sprintf("%s differs on %s", section, strings.Join(smallestGroup(groups), ", ")))
		}
	}
	return list
}

// smallestGroup returns the shortest list of server IDs. All nodes break a tie in the same way.
func smallestGroup(groups map[string][]string) []string {
	sorted := slices.SortedFunc(maps.Values(groups), slices.Compare)
	return slices.MinFunc(sorted, func(a, b []string) int { return len(a) - len(b) })
}
