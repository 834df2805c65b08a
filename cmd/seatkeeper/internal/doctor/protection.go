package doctor

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const lateBackupAdvice = "read the leader's log for the cause; until it is fixed, back up with seatkeeper snapshot save FILE"

// checkBackups reports the age of the newest automatic backup on any node. Older releases do not describe their backups.
func (d *Doctor) checkBackups(nodes []*Visit) {
	leader := d.leading()
	if leader.GetBackups() == nil {
		return
	}
	if leader.Backups.Dir == "" {
		d.warn("backup", leader.Name, fmt.Sprintf("no automatic backups are written, because the leader %s has no backups.dir", leader.Name),
			"set backups.dir on every node and restart them one at a time (see docs/operate/backups.md); ignore this if you run seatkeeper snapshot save regularly")
		return
	}
	newest := nodeWithNewestBackup(nodes)
	if newest == nil {
		if time.Duration(leader.UptimeMs)*time.Millisecond < config.BackupRetry {
			d.ok("backup", leader.Name, "%s has just started, and is about to write the first backup to %s", leader.Name, leader.Backups.Dir)
		} else {
			d.warn("backup", leader.Name, "no reachable node has an automatic backup", lateBackupAdvice)
		}
		return
	}
	age := time.Duration(newest.Backups.GetNewestAgeMs()) * time.Millisecond
	every := time.Duration(leader.Backups.EveryMs) * time.Millisecond
	what := fmt.Sprintf("the newest backup is %s old, and is in %s on %s", age.Round(time.Second), newest.Backups.Dir, newest.Name)
	if age > 2*every {
		d.warn("backup", newest.Name, fmt.Sprintf("%s; one is due every %s", what, every), lateBackupAdvice)
	} else {
		d.ok("backup", newest.Name, "%s", what)
	}
}

// nodeWithNewestBackup returns nil if no node has a backup.
func nodeWithNewestBackup(nodes []*Visit) (newest *pb.ExamineResponse) {
	for _, v := range nodes {
		b := v.Who.Backups
		if b != nil && b.NewestAgeMs != nil && (newest == nil || *b.NewestAgeMs < *newest.Backups.NewestAgeMs) {
			newest = v.Who
		}
	}
	return newest
}

// checkMissingVoters reports a cluster that has fewer members than it should have voters.
func (d *Doctor) checkMissingVoters() {
	leader := d.leading()
	if what := view.MissingVoters(len(leader.GetRaftState().GetMembers()), leader.GetWantedVoters()); what != "" {
		d.warn("quorum/missing", "", what,
			"add the other nodes (see docs/operate/membership.md); if the cluster is complete, lower voters or bootstrap_expect on every node and restart them one at a time")
	}
}
