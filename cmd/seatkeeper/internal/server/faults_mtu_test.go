package server

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
)

func TestMTUProbesRestOnlyWhileTheSameMembersPassThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers := []cluster.Peer{{Address: "a:1", Health: "alive"}}
		began, passes := time.Now(), true
		var probed []int
		check := mtuChecker(func() []cluster.Peer { return peers }, func() bool {
			probed = append(probed, int(time.Since(began).Seconds()))
			return passes
		})
		for second := 10; second <= 200; second += 10 {
			time.Sleep(mtuCheckInterval)
			if second == 90 {
				peers = append(peers, cluster.Peer{Address: "b:1", Health: "alive"})
			}
			passes = second < 100 || second >= 170
			check()
		}
		if want := []int{10, 70, 90, 150, 160, 170}; !slices.Equal(probed, want) {
			t.Errorf("probed after %v s, want %v", probed, want)
		}
	})
}
