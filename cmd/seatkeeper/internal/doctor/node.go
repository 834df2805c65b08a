package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (d *Doctor) checkDisk(node string, p *pb.DiskProbe) {
	if p == nil {
		return
	}
	free := float64(p.FreeBytes) / float64(max(p.TotalBytes, 1))
	low := p.GetNearlyFull() || p.NearlyFull == nil && free < legacyLowSpace
	space := fmt.Sprintf("%s: %s has %s free of %s (%d %%)", node, p.Dir, sizeText(p.FreeBytes), sizeText(p.TotalBytes), int(free*100))
	const do = "free space or enlarge the disk; the runbook, The disk is nearly full"
	switch {
	case p.TotalBytes == 0:
	case low:
		d.Fail("disk/space", node, space+": where no node has more, no new seats are granted", do)
	case spaceWarn.Lacks(p.FreeBytes, p.TotalBytes):
		d.warn("disk/space", node, space, do)
	default:
		d.ok("disk/space", node, "%s", space)
	}
	full := strings.Contains(p.Error, "no space left on device")
	if full && low {
		return // the lack of space was reported above
	}
	if full {
		d.Fail("disk/space", node, fmt.Sprintf("%s: %s takes no more files, and has space: %s", node, p.Dir, p.Error), "look at its inodes (df -i) and quotas")
		return
	}
	if p.Error != "" {
		d.Fail("disk", node, fmt.Sprintf("%s: the disk of %s cannot be used: %s", node, p.Dir, p.Error), "look at the kernel's log (dmesg) and the disk; a node on a broken disk is replaced (runbook, A node is lost)")
		return
	}
	if p.Fsyncs == 0 {
		return
	}
	median, worst := time.Duration(p.FsyncMedianUs)*time.Microsecond, time.Duration(p.FsyncMaxUs)*time.Microsecond
	text := fmt.Sprintf("%s: a synced write takes %s, at worst %s", node, median.Round(10*time.Microsecond), worst.Round(10*time.Microsecond))
	const slow = "put data_dir on a local SSD that nobody else keeps busy; no network file system"
	switch {
	case median > syncFail:
		d.Fail("disk/sync", node, text+": leaders lose their leadership by that", slow)
	case median > syncWarn:
		d.warn("disk/sync", node, text+": every checkout waits for it", slow)
	default:
		d.ok("disk/sync", node, "%s", text)
	}
}

func sizeText(n uint64) string {
	switch {
	case n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	case n >= 1<<20:
		return fmt.Sprintf("%.0f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%d KiB", n>>10)
}

// checkNode checks a node's open file limit, its certificates and its view of the other nodes' gossip health.
func (d *Doctor) checkNode(w *pb.ExamineResponse) {
	if l := w.Limits; l.GetOpenFiles() > 0 {
		if need := uint64(l.Connections) + spareFiles; l.OpenFiles < need {
			d.warn("limits", w.Name, fmt.Sprintf("%s may open %d files; its %d connections need %d", w.Name, l.OpenFiles, l.Connections, need),
				"set LimitNOFILE= in the unit (the packaged one does), or lower limits.connections")
		} else {
			d.ok("limits", w.Name, "%s may open %d files, enough for %d connections", w.Name, l.OpenFiles, l.Connections)
		}
	}
	for _, c := range w.Certificates {
		from, err1 := time.Parse(time.RFC3339, c.NotBefore)
		to, err2 := time.Parse(time.RFC3339, c.NotAfter)
		if err1 != nil || err2 != nil {
			continue
		}
		if c.Use == "ca" {
			d.checkValidity("tls/dates", w.Name, fmt.Sprintf("the CA certificate %s on %s", c.Subject, w.Name), c.Fingerprint, from, to, "make a new CA and let all trust both for a while (runbook, Rotate certificates and keys)")
			continue
		}
		d.checkValidity("tls/dates", w.Name, fmt.Sprintf("the certificate %s that %s uses", c.Subject, w.Name), c.Fingerprint, from, to,
			"seatkeeper tls cert renew "+w.Name+" in the folder of the CA, put the files in place, key first, and systemctl reload seatkeeper")
	}
	for _, m := range w.RaftState.GetMembers() {
		if m.Health == "failed" && m.Id != w.Id {
			d.warn("gossip", w.Name, fmt.Sprintf("%s hears nothing of %s by gossip", w.Name, m.Id), "is that node up? Else open TCP and UDP on the gossip port both ways")
		}
	}
}

// checkHistory reports nodes with incomplete usage history and points to a node that has all of it. After a recovery
// or a move, every node has gaps, and there is nothing to fix.
func (d *Doctor) checkHistory(nodes []*Visit) {
	whole := slices.IndexFunc(nodes, func(v *Visit) bool { return v.Who.HistoryTrouble == "" })
	for _, v := range nodes {
		name, trouble := v.Who.Name, v.Who.HistoryTrouble
		what := fmt.Sprintf("the history of usage and denials on %s is not whole: %s", name, trouble)
		switch {
		case trouble == "":
		case whole >= 0:
			d.warn("history", name, what, "ask another node for usage of that time: --addr "+nodes[whole].given)
		case strings.Contains(trouble, "damaged"):
			d.warn("history", name, what, "look at its disk; no node that answers has all of the history")
		default:
			d.ok("history", name, "%s lacks a part of the history, as all nodes do after a recovery or a move", name)
		}
	}
}
