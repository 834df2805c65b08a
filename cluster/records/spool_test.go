package records

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestBackgroundWriterBuffersItemsUntilATimeoutOrAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writes []string
		began := time.Now()
		s := startSpool(100, time.Second, func(b batch[int]) { writes = append(writes, fmt.Sprint(time.Since(began), b.items, b.sync)) })
		s.add(1, 1)
		s.add(2, 1)
		time.Sleep(2 * time.Second)
		s.add(3, 1)
		s.flush(true)
		s.add(4, 1)
		if want := []string{"1s [1 2] false", "2s [3] true", "2s [4] true"}; !s.close() || !slices.Equal(writes, want) {
			t.Errorf("writes %q, want %q", writes, want)
		}
	})
}

func TestBackgroundWriterOnAHungDiskCountsDroppedItemsAndNeverBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := make(chan batch[int], 1)
		disk <- batch[int]{} // the next write hangs
		s := startSpool(3, 0, func(b batch[int]) { disk <- b })
		s.add(1, 1)
		synctest.Wait()
		if !s.add(2, 2) || s.add(3, 2) || s.add(4, 1) || !s.overflowing() {
			t.Error("want item 2 to be queued, and every item from the first that does not fit to be dropped")
		}
		if s.close() {
			t.Error("closed in the middle of a write")
		}
		s.flush(true)
		<-disk
		<-disk
		if b := <-disk; !slices.Equal(b.items, []int{2}) || b.dropped != 2 || b.lastDropped != 4 {
			t.Errorf("the second write contains %+v", b)
		}
	})
}
