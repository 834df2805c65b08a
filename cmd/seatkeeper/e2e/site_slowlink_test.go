//go:build linux

package e2e

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

// signLargeLicense writes large.lic, a license of about 150 KB, and returns its size.
func (s *site) signLargeLicense(id string) int {
	s.t.Helper()
	vendor := &dev.Cluster{Dir: filepath.Join(s.dir, "admin")}
	if err := vendor.MakeVendor(); err != nil {
		s.t.Fatal(err)
	}
	var features []dev.SampleFeature
	for i := range 1000 {
		features = append(features, sampleFeature(fmt.Sprintf("%s-%050d", strings.ToLower(id), i), 5, lease.Profile{Lifespan: time.Minute, Grace: time.Minute}))
	}
	text := dev.SampleLicense(id, dev.DevVendorName, features, time.Now().AddDate(0, 0, -1))
	s.sh("rm -f large.lic; seatkeeper license sign " + writeTempFile(s.t, "large.txt", string(text)) + " --out large.lic --key " + vendor.Vendor.SignerFile)
	return len(text)
}

// limitTrafficTo limits the traffic to a machine to 2 Mbit/s. The returned function reports the bytes sent since then.
func (s *site) limitTrafficTo(machine int) (sent func() int) {
	s.t.Helper()
	if _, err := s.try(fmt.Sprintf("tc qdisc add dev node-%d root tbf rate 2mbit burst 32k latency 100ms", machine)); err != nil {
		s.t.Skip("needs tc with tbf: ", err)
	}
	return func() int {
		bytes, _ := strconv.Atoi(regexp.MustCompile(`Sent (\d+)`).FindStringSubmatch(s.sh(fmt.Sprint("tc -s qdisc show dev node-", machine)))[1])
		return bytes
	}
}

// lastIndex returns the index of a machine's last log entry, according to the leader.
func (s *site) lastIndex(machine int) (index int) {
	out, _ := s.try("seatkeeper operator autopilot state")
	for line := range strings.Lines(out) {
		if fields := strings.Fields(line); len(fields) > 8 && fields[1] == fmt.Sprint("node-", machine) {
			index, _ = strconv.Atoi(fields[8])
		}
	}
	return index
}

func TestSiteNodeCatchesUpOverSlowLink(t *testing.T) {
	s := newSite(t)
	s.install()
	s.waitUntilHealthy(3)
	s.makeLeader(1)
	s.sh(onMachines("systemctl stop seatkeeper; "+editConfig("s/raft: {/raft: {tie_breaker: true, /"), 3))
	size := s.signLargeLicense("L-2")
	s.sh("for i in 1 2 3 4 5 6; do seatkeeper license apply large.lic --replace; done")
	sent := s.limitTrafficTo(3)
	s.sh(onMachines("systemctl start seatkeeper", 3))
	s.step("catch up", func() {
		goal := s.lastIndex(1)
		eventually(t, "node 3 has the leader's log", func() error {
			if has := s.lastIndex(3); has == 0 || has < goal {
				elapse(t, 500*time.Millisecond)
				return fmt.Errorf("it has entry %d of %d", has, goal)
			}
			return nil
		})
	})
	t.Logf("%d bytes sent for six licenses of %d bytes", sent(), size)
	s.waitForCount("seatkeeper members | grep node-3 | grep -c 'yes$'", "1", 1)
	if out, _ := s.try("seatkeeper doctor"); strings.Contains(out, "lag/stalled") || !strings.Contains(out, "marked as a tie-breaker: node-3") {
		t.Errorf("doctor:\n%s", out)
	}
}
