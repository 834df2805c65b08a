package server

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
)

// A backup directory can also hold the backups of other clusters, such as the lost cluster that this one replaces. A backup
// is a cluster's own if it has the same cluster ID and lineage. A restore into a new cluster and a recovery both start a new
// lineage, so the backups from before them are never deleted.

// fileVersion identifies the contents of a file, so that the scheduler need not read every backup at every look.
type fileVersion struct {
	name           string
	size, modified int64
}

// The list method returns the names of the cluster's own backups, oldest first. Other files are ignored, including those that
// cannot be read. Backups that are dated in the future come first, because they were written before the clock was set back.
func (k *backupScheduler) list() (names []string, err error) {
	entries, err := os.ReadDir(k.dir)
	if err != nil {
		return nil, config.PlainPath(err)
	}
	own := k.node.Origin()
	origins := map[fileVersion]storage.Origin{}
	for _, e := range entries {
		info, err := e.Info()
		if _, named := backupTimeOf(e.Name()); err != nil || !named || !e.Type().IsRegular() {
			continue
		}
		version := fileVersion{e.Name(), info.Size(), info.ModTime().UnixNano()}
		origin, known := k.origins[version]
		if !known {
			if origin, err = originOf(filepath.Join(k.dir, e.Name())); err != nil {
				continue
			}
		}
		origins[version] = origin
		if origin.ClusterID == own.ClusterID && origin.Lineage == own.Lineage {
			names = append(names, e.Name())
		}
	}
	k.origins = origins
	slices.Sort(names)
	future := slices.IndexFunc(names, func(name string) bool {
		made, _ := backupTimeOf(name)
		return made.After(k.now())
	})
	if future < 0 {
		return names, nil
	}
	return slices.Concat(names[future:], names[:future]), nil
}

// originOf returns the cluster ID and the lineage of the cluster that made a backup.
func originOf(path string) (storage.Origin, error) {
	f, err := os.Open(path)
	if err != nil {
		return storage.Origin{}, err
	}
	defer f.Close()
	backup, err := backupfile.Open(f)
	if err != nil {
		return storage.Origin{}, err
	}
	lineage, err := fsm.ReadBackupLineage(backup.State())
	return storage.Origin{ClusterID: backup.Header.ClusterID, Lineage: lineage}, err
}

// thinning says for how many periods of each length the last backup is kept. Periods without a backup do not count, so
// neither downtime nor a wrong clock expires the backups.
var thinning = []struct {
	period time.Duration
	count  int
}{{time.Second, 48}, {7 * 24 * time.Hour, 8}, {24 * time.Hour, 35}, {time.Hour, 48}}

// thin returns the backups to keep from a result of list, the most important first. The lengths of period take turns, so that
// a budget for only a few backups still has both recent and old ones. A budget with room for 20 backups spans a month.
func thin(names []string) (kept []string) {
	var turns [][]string
	for _, tier := range thinning {
		var previous time.Time
		turn := 0
		for _, name := range slices.Backward(names) {
			made, _ := backupTimeOf(name)
			period := made.Truncate(tier.period)
			if turn == tier.count || period.Equal(previous) {
				continue
			}
			if turn == len(turns) {
				turns = append(turns, nil)
			}
			turns[turn] = append(turns[turn], name)
			previous = period
			turn++
		}
	}
	for _, name := range slices.Concat(turns...) {
		if !slices.Contains(kept, name) {
			kept = append(kept, name)
		}
	}
	return kept
}

// wanted returns the backups from a result of list that backups.keep asks for, the most important first.
func (k *backupScheduler) wanted(names []string) []string {
	if k.keep == 0 {
		return thin(names)
	}
	newest := slices.Clone(names[max(len(names)-k.keep, 0):])
	slices.Reverse(newest)
	return newest
}

// The prune method deletes the cluster's backups that are not wanted, or that exceed the budget.
// The method never deletes the newest backup, or the newest one with all its history. It also deletes temporary files that a killed process left behind.
func (k *backupScheduler) prune() error {
	names, err := k.list()
	if err != nil || len(names) == 0 {
		return err
	}
	kept := k.wanted(names)
	lacksHistory := k.incomplete != nil
	fitting := k.countWithinBudget(kept)
	if fitting == 0 {
		k.incomplete = fmt.Errorf("the newest backup alone exceeds backups.max_mib (%d), so no earlier backups are kept: raise the limit", k.budget>>20)
	}
	kept = kept[:max(fitting, 1)]
	if lacksHistory {
		kept = append(slices.Clip(kept), k.lastWithHistory(names))
	}

	for _, name := range names {
		if slices.Contains(kept, name) {
			continue
		}
		if err := atomicfile.Remove(filepath.Join(k.dir, name)); err != nil {
			return config.PlainPath(err)
		}
	}
	left, _ := filepath.Glob(filepath.Join(k.dir, backupPrefix+"*"+backupSuffix+".tmp"))
	for _, name := range left {
		if info, err := os.Stat(name); err == nil && k.now().Sub(info.ModTime()).Abs() > abandonedAfter {
			_ = os.Remove(name)
		}
	}
	return nil
}

// lastWithHistory returns the newest of the backups whose usage history is not cut short, or "".
func (k *backupScheduler) lastWithHistory(names []string) string {
	for _, name := range slices.Backward(names) {
		f, err := os.Open(filepath.Join(k.dir, name))
		if err != nil {
			continue
		}
		file, err := backupfile.Check(f, false)
		f.Close()
		if err == nil && (file.History == nil || file.History.Error == "") {
			return name
		}
	}
	return ""
}

// countWithinBudget returns how many of the first backups fit the budget, together with the day files that they need.
func (k *backupScheduler) countWithinBudget(names []string) (count int) {
	if k.budget == 0 {
		return len(names)
	}
	var total int64
	counted := map[string]bool{}
	for _, name := range names {
		paths := []string{filepath.Join(k.dir, name)}
		backup, _ := describeFile(paths[0]) // pruneDays reports a backup that cannot be read
		for _, day := range backup.DayFiles {
			if !counted[day] {
				counted[day] = true
				paths = append(paths, filepath.Join(k.dir, backupfile.DayFileDir, day))
			}
		}
		for _, path := range paths {
			if info, err := os.Stat(path); err == nil {
				total += info.Size()
			}
		}
		if total > k.budget {
			break
		}
		count++
	}
	return count
}
