package route

import (
	"slices"
	"testing"
)

// afterTwoStrings returns the table of a client that a test cluster has served through a saved string. The user has then
// saved production's string again.
func afterTwoStrings() *Table {
	t := New([]string{"production:1"})
	t.Identify("production:1", "production")

	t.Recall([]string{"test:1"}, nil)
	t.Identify("test:1", "test")
	t.Answered("test:1")
	t.Failed("test:1", false, 0)

	t.Recall([]string{"production:1"}, nil)
	return t
}

func TestAddressesOfAReplacedStringServeOnlyTheSessionsOfTheirCluster(t *testing.T) {
	for cluster, want := range map[string]string{"": "production:1", "production": "production:1", "test": "test:1"} {
		table := afterTwoStrings()
		lap := &Lap{Cluster: cluster}
		var tried []string
		for addr, ok := table.Next(lap, 0); ok; addr, ok = table.Next(lap, 0) {
			tried = append(tried, addr)
		}
		if !slices.Equal(tried, []string{want}) {
			t.Errorf("a request for the cluster %q tries %v, want only %s", cluster, tried, want)
		}
	}
}

func TestDenialDoesNotWaitForTheClusterOfAReplacedString(t *testing.T) {
	table := afterTwoStrings()
	if table.KnowsOthers([]string{"production"}) {
		t.Error("the test cluster still counts as an alternative to production")
	}
	if !table.KnowsOthers([]string{"test"}) {
		t.Error("production does not count as an alternative to the test cluster")
	}
}
