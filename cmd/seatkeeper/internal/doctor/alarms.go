package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const mtuAdvice = "give all interfaces, tunnels and switches between the nodes one MTU, or lower it on the nodes (ip link set DEV mtu 1400) and let ICMP pass; ping -M do -s 1472 HOST tries it"

// alarmFindings gives the level, check and advice for each kind of alarm. The default is a warning under the check
// "alarm".
var alarmFindings = map[string]Finding{
	cluster.FaultCertificate: {Level: LevelFail, Check: "tls/reload", Do: "do not restart it yet: put a matching pair in place that the server's user can read (chown seatkeeper: FILES), then systemctl reload seatkeeper"},
	cluster.FaultConfig:      {Level: LevelFail, Check: "config/reload", Do: "do not restart it yet: mend what seatkeeper config validate FILE shows, then systemctl reload seatkeeper"},
	cluster.FaultBackup:      {Level: LevelFail, Check: "backup", Do: "create backups.dir on every node, with space, writable by the server's user (systemd: also ReadWritePaths=); meanwhile: seatkeeper snapshot save FILE"},
	cluster.FaultDataDir:     {Level: LevelFail, Check: "disk/gone", Do: "first seatkeeper snapshot save FILE; if the directory was moved, move it back; else restart the node and replace its old id (runbook, Replace a node)"},
	cluster.FaultMTU:         {Level: LevelFail, Check: "reach/mtu", Do: mtuAdvice},
	cluster.FaultNotify:      {Level: LevelFail, Check: "notify", Do: "mend the hook, or notify in the config and reload; seatkeeper config test-notify FILE tries it"},
	cluster.AlarmTrustedKeys: {Level: LevelFail, Check: "config/trusted_keys", Do: "put the same trusted_keys into every node's config, then systemctl reload seatkeeper"},
	cluster.AlarmName:        {Level: LevelFail, Check: "cluster/name", Do: "stop the newer one, take it out (seatkeeper operator raft remove-peer ID), and start it with a name of its own and an empty data directory"},

	cluster.AlarmJoin:      {Do: "for a node of another cluster: the runbook, The gossip of two clusters has mixed; else the runbook, Replace a node"},
	cluster.AlarmDisk:      {Do: "the runbook, The disk is nearly full, slow, or broken"},
	cluster.AlarmVersion:   {Do: "seatkeeper operator upgrade shows which node is next (runbook, Upgrade)"},
	cluster.AlarmLedger:    {Do: "the runbook, A node's ledger differs"},
	cluster.AlarmClock:     {Do: "the runbook, A clock is wrong"},
	lease.AlarmCalendar:    {Do: "the runbook, A clock is wrong"},
	lease.AlarmRestored:    {Do: "wait, because seats that were granted before may still be in use; each feature resumes when its own fence ends (runbook, Lift a fence early)"},
	lease.AlarmFenceLifted: {Do: "make sure that the programs which got seats before the restore or recovery have stopped; the alarm clears when the fence would have ended"},
	lease.AlarmReclaimed:   {Do: "stop the programs whose leases were killed; the alarm clears at their next heartbeat, or when their leases would have expired"},
	lease.AlarmSoftLimit:   {Do: "the runbook, Who holds all the seats"},
	mirrors.AlarmKind:      {Do: "read the log of the mirror, and run seatkeeper mirror check with its config file"},
	lease.AlarmOverUse:     {Do: "wait until they are returned, or take them back (runbook, Who holds all the seats)"},
	lease.AlarmGrace:       {Do: renewAdvice},
	lease.AlarmRevoked:     {Do: "wait, or see that the borrower has stopped"},
}

// checkAlarms reports the nodes' alarms as findings. Most alarms are known to every node, so each is reported only
// once.
func (d *Doctor) checkAlarms(nodes []*Visit) {
	type alarmKey struct{ kind, subject string }
	reporter := map[alarmKey]*Visit{}
	names := d.namesByID()
	for _, v := range nodes {
		for _, a := range alarmsOf(v.Who) {
			m := alarmKey{a.Kind, a.Subject}
			if reporter[m] = cmp.Or(reporter[m], v); reporter[m] != v {
				continue
			}
			x := alarmFindings[a.Kind]
			x.Node, x.What = cmp.Or(names[a.Subject], v.Who.Name), strings.TrimSuffix(a.Text, "; see seatkeeper doctor")
			switch about := d.node(a.Subject); {
			case a.Kind == cluster.AlarmTrustedKeys:
				x.Node, x.What = "", x.What+" ("+trustedKeys(nodes)+")"
			case about == nil || x.Level == "" || a.Kind == cluster.AlarmName:
			case a.Kind == cluster.FaultMTU || about.Faults[a.Kind] == "":
				continue // the node's own probes and status are more recent than the alarm
			default:
				x.What += " (" + about.Faults[a.Kind] + ")"
			}
			x.Level, x.Check = cmp.Or(x.Level, LevelWarn), cmp.Or(x.Check, "alarm")
			x.Do = cmp.Or(x.Do, "it goes when its cause does; seatkeeper monitor --level warn and the runbook say more")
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

// trustedKeys describes which nodes trust which keys. Each key is shown as its vendor and hash.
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
