package backupfile

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
)

// Automatic backups reuse a day file that has the same name. The day's records have already expired here, so only its summary changes.
func TestDayFileGetsAnotherNameWhenItsNamesExpire(t *testing.T) {
	site := simulated.NewSite("c1", time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC))
	store := site.Open(history.Config{Dir: t.TempDir(), Retention: history.Retention{RecordDays: 1, NameDays: 3}})
	defer site.Close(store)
	firstFileAfter := func(days time.Duration) string {
		site.Pass(days * 24 * time.Hour)
		store.Persist()
		if err := store.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
		source, err := OfHistory(t.Context(), store, 0)
		if err != nil {
			t.Fatal(err)
		}
		files := source.SplitDays()
		return files[len(files)-1].Name
	}

	site.Pass(0)
	first, unchanged, expired := firstFileAfter(2), firstFileAfter(1), firstFileAfter(1)
	if unchanged != first || expired == first || expired[:len(time.DateOnly)] != "2026-03-02" {
		t.Errorf("the file is named %s, then %s, and %s after its names have expired", first, unchanged, expired)
	}
}
