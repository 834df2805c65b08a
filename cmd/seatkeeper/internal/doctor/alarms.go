package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const mtuAdvice = "use the same MTU on all interfaces, tunnels and switches between the nodes, or lower it on the nodes (ip link set DEV mtu 1400) and allow ICMP; test with ping -M do -s 1472 HOST"

// alarmFindings maps each kind of alarm to the severity, check name and advice that doctor reports. By default, an
// alarm is reported as a warning with the check name "alarm".
var alarmFindings = map[string]Finding{
	cluster.FaultCertificate:  {Level: LevelFail, Check: "tls/reload", Do: "do not restart the node yet; install a matching certificate and key that the server's user can read (chown seatkeeper: FILES), then run systemctl reload seatkeeper"},
	cluster.FaultConfig:       {Level: LevelFail, Check: "config/reload", Do: "do not restart the node yet; fix the errors that seatkeeper config validate FILE reports, then run systemctl reload seatkeeper"},
	cluster.FaultBackup:       {Level: LevelFail, Check: "backup", Do: "on every node, make sure that backups.dir exists, has free space and is writable by the server's user (with systemd, also add it to ReadWritePaths=); until then, back up with seatkeeper snapshot save FILE"},
	cluster.FaultBootstrap:    {Level: LevelWarn, Check: "config/bootstrap", Do: "set bootstrap_expect to the number of voters, list the other nodes in join, and restart the node"},
	cluster.FaultDataDir:      {Level: LevelFail, Check: "disk/gone", Do: "first run seatkeeper snapshot save FILE; if the data directory was moved, move it back; otherwise restart the node and replace its old ID (see docs/operate/membership.md)"},
	cluster.FaultMTU:          {Level: LevelFail, Check: "reach/mtu", Do: mtuAdvice},
	cluster.FaultNotify:       {Level: LevelFail, Check: "notify", Do: "fix the webhook or command that receives notifications, or correct notify in the config and reload; test it with seatkeeper config test-notify FILE"},
	cluster.FaultUnreachable:  {Level: LevelFail, Check: "reach/raft", Do: "allow TCP connections from the other nodes to that address in the firewall; if the address is not the node's own, correct the advertise settings in its config and restart it (see docs/operate/troubleshooting.md)"},
	cluster.FaultRetired:      {Level: LevelFail, Check: "cluster/retired", Do: "stop the node and disable its service; if it should be a member again, run seatkeeper operator raft admit-peer on the cluster (see docs/operate/membership.md)"},
	cluster.FaultHistory:      {Level: LevelFail, Check: "history/store", Do: "check the node's disk; leases are not affected, and the node fetches lost records from the other nodes (see docs/reports/history.md)"},
	cluster.FaultHistorySpace: {Level: LevelWarn, Check: "history/space", Do: "raise history.usage_mib or history.denials_mib, lower history.record_days, or free some disk space (see docs/reports/history.md)"},
	cluster.FaultHeldBack:     {Level: LevelFail, Check: "cluster/held_back", Do: "start or reconnect the node that has the entries; if it is permanently lost, stop the waiting nodes and run seatkeeper operator recover on one of them (see docs/operate/disaster-recovery.md)"},
	cluster.FaultOverwritten:  {Level: LevelFail, Check: "cluster/overwritten", Do: "read the copy and repeat the changes that were lost, then replace the node (see docs/operate/disaster-recovery.md)"},
	cluster.AlarmRehearsal:    {Level: LevelWarn, Check: "cluster/rehearsal", Do: "delete this cluster when the test is over (see docs/operate/disaster-recovery.md)"},
	cluster.AlarmTrustedKeys:  {Level: LevelFail, Check: "config/trusted_keys", Do: "run seatkeeper license trust KEY for each key that a node lacks, or set the same trusted_keys in every node's config and run systemctl reload seatkeeper"},
	cluster.AlarmSettings:     {Level: LevelWarn, Check: "config/shared", Do: "compare the nodes with seatkeeper config show, and make these sections equal; reload a node after a change to access or notify, and restart it after any other change"},
	cluster.AlarmName:         {Level: LevelFail, Check: "cluster/name", Do: "stop the newer node, remove it (seatkeeper operator raft remove-peer ID), and start it with a unique name and an empty data directory"},

	cluster.AlarmJoin:        {Do: "if the node belongs to another cluster, separate the two clusters' gossip (see docs/operate/troubleshooting.md); otherwise replace the node (see docs/operate/membership.md)"},
	cluster.AlarmDisk:        {Do: "check whether the disk is full, slow or failing (see docs/operate/troubleshooting.md)"},
	cluster.AlarmVersion:     {Do: "run seatkeeper operator upgrade to see which node to upgrade next (see docs/operate/upgrades.md)"},
	cluster.AlarmLedger:      {Do: "find the node whose state has diverged and replace it (see docs/operate/troubleshooting.md)"},
	cluster.AlarmClock:       {Do: "check the clocks of the nodes (see docs/operate/troubleshooting.md)"},
	lease.AlarmCalendar:      {Do: "correct the clocks of the nodes; if the alarm remains, run seatkeeper operator confirm-date (see docs/operate/troubleshooting.md)"},
	lease.AlarmRestored:      {Do: "wait, because seats that were granted before may still be in use; each feature resumes when its own fence expires (to lift a fence early, see docs/operate/disaster-recovery.md)"},
	lease.AlarmFenceLifted:   {Do: "make sure that the programs which got seats before the restore or recovery have stopped; the alarm clears when the fence would have expired"},
	lease.AlarmReclaimed:     {Do: "stop the programs whose leases were revoked; the alarm clears at their next heartbeat, or when their leases would have expired"},
	lease.AlarmSoftLimit:     {Do: "run seatkeeper leases to see who holds the seats (see docs/operate/troubleshooting.md)"},
	lease.AlarmMirror:        {Do: "read the mirror's log, and run seatkeeper mirror check with the mirror's config file"},
	lease.AlarmOverUse:       {Do: "wait until the excess seats are released, or revoke their leases (see docs/operate/troubleshooting.md)"},
	lease.AlarmBookingUnused: {Do: "check why the jobs do not check out their seats, and cancel the jobs that cannot start (see docs/integrate/bookings.md)"},
	lease.AlarmGrace:         {Do: renewAdvice},
	lease.AlarmRevoked:       {Do: "wait for the borrow period to expire, or confirm that the borrower has stopped using the seat"},
}

// checkAlarms reports the nodes' alarms as findings. An alarm is reported only once, even if several nodes raise it.
func (d *Doctor) checkAlarms(nodes []*Visit) {
	type alarmKey struct{ kind, subject string }
	reporter := map[alarmKey]*Visit{}
	names := d.namesByID()
	for _, v := range nodes {
		for _, a := range alarmsOf(v.Who) {
			if v.Who.Faults[cluster.FaultOverwritten] != "" && a.Subject != v.Who.Id {
				continue // a node that stays out of the cluster does not know the cluster's state
			}
			m := alarmKey{a.Kind, a.Subject}
			reporter[m] = cmp.Or(reporter[m], v)
			if reporter[m] != v {
				continue
			}
			x := alarmFindings[a.Kind]
			x.Node, x.What = cmp.Or(names[a.Subject], v.Who.Name), strings.TrimSuffix(a.Text, "; see seatkeeper doctor")
			switch about := d.node(a.Subject); {
			case a.Kind == cluster.AlarmTrustedKeys:
				x.Node, x.What = "", x.What+" ("+trustedKeys(nodes)+")"
			case a.Kind == cluster.AlarmSettings:
				x.Node = ""
			case about == nil || x.Level == "" || a.Kind == cluster.AlarmName:
			case a.Kind == cluster.FaultUnreachable && about.Faults[a.Kind] == "": // the leader raises it for a joining node
			case a.Kind == cluster.FaultMTU || about.Faults[a.Kind] == "":
				continue // the node's latest probes and status are more recent than the alarm
			default:
				x.What += " (" + about.Faults[a.Kind] + ")"
			}
			x.Level, x.Check = cmp.Or(x.Level, LevelWarn), cmp.Or(x.Check, "alarm")
			x.Do = cmp.Or(x.Do, "the alarm clears when its cause is fixed; for details, run seatkeeper monitor --level warn and see docs/reference/alarms.md")
			d.add(x)
		}
	}
}

// alarmsOf returns a node's alarms. Older releases send only the text of each alarm.
func alarmsOf(w *pb.ExamineResponse) (list []*pb.Alarm) {
	if len(w.Raised) > 0 {
		return w.Raised
	}
	for _, text := range w.Alarms {
		list = append(list, &pb.Alarm{Subject: text, Text: text})
	}
	return list
}

// trustedKeys describes which nodes trust which keys. Each public key is shown as its vendor's name and a short hash.
func trustedKeys(nodes []*Visit) string {
	by := map[string][]string{}
	for _, v := range nodes {
		var keys []string
		for _, k := range v.Who.TrustedKeys {
			vendor, rest, _ := strings.Cut(k, "+")
			keys = append(keys, fmt.Sprintf("%s+%.8s", vendor, rest))
		}
		slices.Sort(keys)
		list := strings.Join(slices.Compact(keys), " ")
		by[list] = append(by[list], v.Who.Name)
	}
	return describeByValue(by)
}
