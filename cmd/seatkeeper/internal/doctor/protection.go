package doctor

import (
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// checkBackups reports the age of the newest automatic backup on any node.
func (d *Doctor) checkBackups(nodes []*Visit) {
	leader := d.leading()
	if leader.GetBackups() == nil {
		return
	}
	if leader.Backups.Dir == "" {
		d.ok("backup", leader.Name, "automatic backups are turned off on the leader %s", leader.Name)
		return
	}
	switch newest := nodeWithNewestBackup(nodes); {
	case d.hasReported(alarms.BackupOverdue), d.hasReported(cluster.AlarmRehearsal), leader.Faults[cluster.FaultBackup] != "":
	case newest == nil:
		d.ok("backup", leader.Name, "%s is about to write the first backup to %s", leader.Name, leader.Backups.Dir)
	default:
		age := time.Duration(newest.Backups.GetNewestAgeMs()) * time.Millisecond
		d.ok("backup", newest.Name, "the newest backup is %s old, and is in %s on %s", age.Round(time.Second), newest.Backups.Dir, newest.Name)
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
