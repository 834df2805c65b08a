package alarms

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
)

const (
	// lostAfter is how long a member must be unhealthy before it counts as lost. A new member or a new leader needs a
	// moment for the first contact.
	lostAfter = 2 * time.Second
	// firstBackupWithin is how long a new leader may take to write a backup that is due.
	firstBackupWithin = 10 * time.Minute
)

// WithoutLeader returns the alarm of a node that finds no leader.
func WithoutLeader(node string, peers []cluster.Peer) Alarm {
	text := strings.TrimSpace("node "+node) + " cannot find a leader; checkouts are failing unless only this node is disconnected"
	var silent []string
	for _, p := range peers {
		if p.Health == "failed" || p.Health == "left" {
			silent = append(silent, p.ID)
		}
	}
	if len(silent) > 0 {
		text += "; unreachable: " + strings.Join(silent, ", ")
	}
	return newAlarm(NoLeader, "", text)
}

func (f *Facts) noLeader() []Alarm {
	if !f.Leaderless {
		return nil
	}
	return []Alarm{WithoutLeader(f.Node, f.Peers)}
}

// lostNodes reports the unhealthy members, except for those whose alarm already gives the cause.
func (f *Facts) lostNodes() (list []Alarm) {
	causes := []string{cluster.FaultUnreachable, cluster.FaultOverwritten, cluster.AlarmLedger}
	for _, s := range f.Health.Servers {
		explained := slices.ContainsFunc(causes, func(kind string) bool { return f.raised(kind, s.ID) })
		if s.Healthy || explained || time.Since(s.StableSince) < lostAfter {
			continue
		}
		a := newAlarm(NodeLost, s.ID, fmt.Sprintf("node %s is unreachable or lagging; the cluster's failure tolerance is now %d", s.ID, f.Health.FailureTolerance))
		if s.Voter && f.Health.FailureTolerance == 0 {
			a.Severity = Critical
			a.Text += ", so one more failure will stop all checkouts"
		}
		list = append(list, a)
	}
	return list
}

func (f *Facts) missingVoters() []Alarm {
	voters := 0
	for _, p := range f.Peers {
		if p.Voter {
			voters++
		}
	}
	if f.Leaderless || voters == 0 || voters >= f.WantedVoters {
		return nil
	}
	verb := "have"
	if len(f.Peers) == 1 {
		verb = "has"
	}
	a := newAlarm(VotersMissing, "", fmt.Sprintf("only %d of %d voters %s joined the cluster", len(f.Peers), f.WantedVoters, verb))
	switch {
	case len(f.Peers) >= f.WantedVoters:
		a.Text = fmt.Sprintf("the cluster has only %d of %d voters, because other members have not been promoted", voters, f.WantedVoters)
		a.Advice = "run seatkeeper operator autopilot state to see why; the alarm clears when those members are healthy and have been promoted"
	case len(f.Peers) > voters:
		a.Text = fmt.Sprintf("the cluster has only %d of %d voters, and only %d nodes have joined it", voters, f.WantedVoters, len(f.Peers))
	}
	return []Alarm{a}
}

// overdueBackup reports a leader that has missed a backup without noticing an error, as it does if the disk hangs.
func (f *Facts) overdueBackup() []Alarm {
	every := time.Duration(f.Backups.GetEveryMs()) * time.Millisecond
	if f.Backups.GetDir() == "" || f.Leading < min(2*every, firstBackupWithin) || f.raised(cluster.FaultBackup, f.Node) || f.raised(cluster.AlarmRehearsal, "") {
		return nil
	}
	if f.Backups.NewestAgeMs == nil {
		return []Alarm{newAlarm(BackupOverdue, "", fmt.Sprintf("the leader %s has not written an automatic backup", f.Node))}
	}
	age := time.Duration(*f.Backups.NewestAgeMs) * time.Millisecond
	if age <= 2*every {
		return nil
	}
	return []Alarm{newAlarm(BackupOverdue, "", fmt.Sprintf("the newest backup is %s old, although one is due every %s", age.Round(time.Minute), every))}
}
