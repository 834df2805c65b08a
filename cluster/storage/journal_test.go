package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// boltInMemory is a fake of the bolt store that the journal uses. Each write is atomic and durable.
type boltInMemory struct {
	raft.LogStore
	have map[uint64]*raft.Log
	busy sync.Mutex // one transaction at a time
}

func newBoltInMemory(have map[uint64]*raft.Log) *boltInMemory {
	return &boltInMemory{have: have}
}

func (b *boltInMemory) locked(do func()) {
	b.busy.Lock()
	defer b.busy.Unlock()
	do()
}

func (b *boltInMemory) ends(pick func(...uint64) uint64) (index uint64) {
	b.locked(func() {
		for i := range b.have {
			if index = pick(index, i); index == 0 {
				index = i
			}
		}
	})
	return index
}

func (b *boltInMemory) LastIndex() (uint64, error) {
	return b.ends(func(x ...uint64) uint64 { return slices.Max(x) }), nil
}

func (b *boltInMemory) FirstIndex() (uint64, error) {
	return b.ends(func(x ...uint64) uint64 { return slices.Min(x) }), nil
}

func (b *boltInMemory) GetLog(index uint64, l *raft.Log) (err error) {
	b.locked(func() {
		if have := b.have[index]; have != nil {
			*l = *have
		} else {
			err = raft.ErrLogNotFound
		}
	})
	return err
}

func (b *boltInMemory) StoreLogs(logs []*raft.Log) error {
	b.locked(func() {
		for _, l := range logs {
			b.have[l.Index] = l
		}
	})
	return nil
}

func (b *boltInMemory) DeleteRange(lo, hi uint64) error {
	b.locked(func() { maps.DeleteFunc(b.have, func(i uint64, _ *raft.Log) bool { return i >= lo && i <= hi }) })
	return nil
}

// fakeFile simulates a file with a page cache. A process reads from cache, and Sync copies cache to disk. A power failure may
// lose anything that was not synced.
type fakeFile struct {
	disk, cache []byte
	onWrite     func()
}

func newFakeFile(file []byte) *fakeFile {
	return &fakeFile{disk: file, cache: bytes.Clone(file)}
}

func (m *fakeFile) WriteAt(b []byte, at int64) (int, error) {
	if memory := uintptr(unsafe.Pointer(unsafe.SliceData(b))); (memory|uintptr(len(b))|uintptr(at))%journalPage != 0 {
		return 0, errors.New("openDirect takes whole pages only, from memory that begins at one")
	}
	copy(m.cache[at:], b)
	m.onWrite()
	return len(b), nil
}

func (m *fakeFile) Sync() error { copy(m.disk, m.cache); return nil }

func (m *fakeFile) Close() error { return nil }

// afterKill returns the file as the next process finds it after this process was killed.
func (m *fakeFile) afterKill() *fakeFile {
	return &fakeFile{disk: bytes.Clone(m.disk), cache: bytes.Clone(m.cache)}
}

// afterPowerFailure returns the file as a power failure may leave it. A random subset of the unsynced sectors or pages has
// reached the disk.
func (m *fakeFile) afterPowerFailure(rnd *rand.Rand) *fakeFile {
	file := bytes.Clone(m.disk)
	for at, piece := 0, 512<<rnd.IntN(6); at < len(file); at += piece {
		if rnd.IntN(4) > 0 {
			copy(file[at:at+piece], m.cache[at:])
		}
	}
	return newFakeFile(file)
}

// journalHarness is a journal (a write-ahead log) in front of a fake bolt store, together with a model of the entries that the
// journal and the store should hold.
type journalHarness struct {
	t      *testing.T
	rnd    *rand.Rand
	bolt   *boltInMemory
	medium *fakeFile
	log    *journal
	want   map[uint64]string // the acknowledged entries
	next   map[uint64]string // the entries that are expected once the write in progress completes
	marked uint64            // the sequence number of the newest journal record known to be on disk
	crash  *crashState       // the state left by a simulated crash, or nil if there was none
	term   uint64
}

// crashState is what the next process finds after a crash.
type crashState struct {
	file   *fakeFile
	bolt   map[uint64]*raft.Log
	marked uint64
}

func (w *journalHarness) open(found *crashState) {
	w.t.Helper()
	st, err := parseJournal(bytes.Clone(found.file.cache), int64(len(found.file.cache)/2))
	must(w.t, err)
	w.bolt, w.medium, w.marked, w.crash = newBoltInMemory(found.bolt), found.file, found.marked, nil
	last, _ := w.bolt.LastIndex()
	if st.seq < w.marked || len(st.logs) > 0 && st.logs[0].Index > last+1 {
		w.t.Fatalf("the journal would be reported as damaged: record %d of %d, bolt ends at entry %d, then %d entries", st.seq, w.marked, last, len(st.logs))
	}
	w.medium.onWrite = func() {
		if w.rnd.IntN(6) == 0 {
			w.captureCrash()
		}
	}
	w.log, err = newJournal(w.bolt, w.medium, st, func(err error) { w.t.Error(err) })
	must(w.t, err)
	w.log.spare = w.rnd.Int64N(w.log.size)
	w.marked = w.log.seq
	w.term++
}

// captureCrash saves the state that a power failure or a kill would leave at this moment.
func (w *journalHarness) captureCrash() {
	w.crash = &crashState{file: w.medium.afterKill(), marked: w.marked}
	if w.rnd.IntN(2) == 0 {
		w.crash.file = w.medium.afterPowerFailure(w.rnd)
	}
	w.bolt.locked(func() { w.crash.bolt = maps.Clone(w.bolt.have) })
}

func contentOfLog(t *testing.T, log raft.LogStore) map[uint64]string {
	t.Helper()
	first, err := log.FirstIndex()
	must(t, err)
	last, err := log.LastIndex()
	must(t, err)
	have := map[uint64]string{}
	for i := first; i <= last && i > 0; i++ {
		var l raft.Log
		if err := log.GetLog(i, &l); err == nil {
			have[i] = fmt.Sprint(l.Index, l.Term, l.Type, len(l.Data), string(l.Extensions), l.AppendedAt.UnixNano())
		} else if !errors.Is(err, raft.ErrLogNotFound) {
			t.Fatal(err)
		}
	}
	return have
}

func (w *journalHarness) write(do func() error) {
	w.t.Helper()
	must(w.t, do())
	w.want, w.marked = maps.Clone(w.next), w.log.seq
}

// step performs one random log operation of the kinds that Raft performs.
func (w *journalHarness) step() {
	w.t.Helper()
	first, last := uint64(0), uint64(0)
	if len(w.want) > 0 {
		indexes := slices.Collect(maps.Keys(w.want))
		first, last = slices.Min(indexes), slices.Max(indexes)
	}
	w.next = maps.Clone(w.want)
	cut := func(lo, hi uint64) {
		maps.DeleteFunc(w.next, func(i uint64, _ string) bool { return i >= lo && i <= hi })
		w.write(func() error { return w.log.DeleteRange(lo, hi) })
	}
	switch dice := w.rnd.IntN(100); {
	case dice < 2 && last > 0: // a new leader's log conflicts with the newest entries
		cut(last-min(last-first, w.rnd.Uint64N(20)), last)
	case dice < 4 && last > 0: // the log is compacted after a snapshot
		cut(first, first+w.rnd.Uint64N(last-first+1))
	default:
		if dice == 5 {
			last += 1000 // a snapshot was received
		}
		var logs []*raft.Log
		for range 1 + w.rnd.IntN(5) {
			last++
			l := entry(last, w.term, w.rnd.IntN(5_000))
			if dice == 6 {
				l = entry(last, w.term, 50_000)
			}
			logs = append(logs, l)
			w.next[last] = fmt.Sprint(l.Index, l.Term, l.Type, len(l.Data), string(l.Extensions), l.AppendedAt.UnixNano())
		}
		w.write(func() error { return w.log.StoreLogs(logs) })
	}
}

// No simulated crash may lose an acknowledged entry or prevent the node from starting. The journal file has two halves that are
// overwritten alternately, and power may fail just as the overwriting of a half begins. Power may also fail between a write and
// its sync, and again at the next start.
func TestJournalKeepsAcknowledgedEntriesAcrossAnyCrash(t *testing.T) {
	crashes, turns := 0, 0
	for seed := range uint64(20) {
		w := &journalHarness{t: t, rnd: rand.New(rand.NewPCG(seed, 0)), want: map[uint64]string{}}
		w.open(&crashState{file: newFakeFile(make([]byte, 256<<10)), bolt: map[uint64]*raft.Log{}})
		for range 400 {
			half, before := w.log.half, w.want
			w.step()
			if w.log.half != half {
				turns++
			}
			if w.rnd.IntN(50) == 0 {
				w.captureCrash() // simulate a crash between two writes
				before = w.want
			}
			for w.crash != nil {
				crashes++
				must(t, w.log.waitForBolt())
				w.open(w.crash)
				have := contentOfLog(t, w.log)
				if !maps.Equal(have, before) && !maps.Equal(have, w.want) {
					t.Fatalf("seed %d: after a crash the log has %d entries, matching neither the %d before the write nor the %d after it", seed, len(have), len(before), len(w.want))
				}
				w.want, before = have, have
				if w.crash == nil && w.rnd.IntN(4) == 0 {
					w.captureCrash() // simulate another crash right after the restart, before anything is written
				}
			}
		}
		must(t, w.log.waitForBolt())
	}
	t.Logf("%d crashes, %d switches between the halves", crashes, turns)
	if crashes < 1000 || turns < 400 {
		t.Error("too few crashes or switches for a meaningful test")
	}
}

func TestOnlyEntriesTooLargeForTheJournalGoDirectlyToBoltDB(t *testing.T) {
	const half = 128 << 10
	w := &journalHarness{t: t, rnd: rand.New(rand.NewPCG(1, 0)), want: map[uint64]string{}}
	w.open(&crashState{file: newFakeFile(make([]byte, 2*half)), bolt: map[uint64]*raft.Log{}})
	journaled, direct := 0, 0
	for size := half - 2*journalPage; size < half; size += 7 {
		last, err := w.log.LastIndex()
		must(t, err)
		must(t, w.log.StoreLog(entry(last+1, 1, size)))
		if w.log.used > half {
			t.Fatalf("an append of %d bytes took %d of a half of %d", size, w.log.used, half)
		}
		if w.log.find(last+1) == nil {
			direct++
		} else {
			journaled++
		}
	}
	if journaled == 0 || direct == 0 {
		t.Errorf("%d went to the journal and %d to bolt", journaled, direct)
	}
	must(t, w.log.waitForBolt())
}

// All nodes write the same log entries. If they all moved the entries from their journals (write-ahead logs) to the bolt database
// at the same time, no node would be free to commit in the meantime.
func TestNodesFlushTheirJournalsToBoltDBAtDifferentTimes(t *testing.T) {
	s, _ := storageInUse(t)
	other, _ := storageInUse(t)
	j := s.Log.journal
	if j.spare == other.Log.journal.spare {
		t.Errorf("both nodes leave %d bytes of the first half empty", j.spare)
	}
	j.spare = journalHalf / 2
	var turned []int64 // how many bytes were in use each time the journal switched to the other half of its file
	for index := uint64(2); len(turned) < 3; index++ {
		half, used := j.half, j.used
		must(t, s.Log.StoreLog(entry(index, 1, 400_000)))
		if j.half != half {
			turned = append(turned, used)
		}
	}
	const most = journalHalf - 450_000
	if turned[0] > journalHalf/2 || turned[1] < most || turned[2] < most {
		t.Errorf("the halves were switched at %v of %d bytes; only the first switch should be early", turned, journalHalf)
	}
}

// slowBolt takes ten milliseconds for a transaction.
type slowBolt struct{ raft.LogStore }

func (b slowBolt) StoreLogs(logs []*raft.Log) error {
	time.Sleep(10 * time.Millisecond)
	return b.LogStore.StoreLogs(logs)
}

// A background task moves entries from the journal (a write-ahead log) to the bolt database. The task pauses between transactions
// to leave the disk to appends, unless an append is waiting for space in the journal.
func TestJournalFlushIsThrottledUnlessItBlocksAnAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &journalHarness{t: t, rnd: rand.New(rand.NewPCG(1, 0))}
		w.open(&crashState{file: newFakeFile(make([]byte, 2<<20)), bolt: map[uint64]*raft.Log{}})
		w.log.bolt, w.log.spare = slowBolt{w.log.bolt}, 0
		last := uint64(0)
		// turn fills one half of the journal file, using one page per entry.
		turn := func() (took time.Duration) {
			began := time.Now()
			for half := w.log.half; w.log.half == half; {
				last++
				must(t, w.log.StoreLog(entry(last, 1, 10)))
			}
			return time.Since(began)
		}
		if took := turn(); took != 0 {
			t.Errorf("appends waited %s for bolt although there was nothing to move yet", took)
		}
		if took := turn(); took != 20*time.Millisecond {
			t.Errorf("a half that was needed immediately was free after %s, want 20 ms: one short transaction, and one for the rest", took)
		}
		began := time.Now()
		w.log.mu.Lock()
		for w.log.hurry != nil {
			w.log.changed.Wait()
		}
		w.log.mu.Unlock()
		if took := time.Since(began); took != (4+3*throttleFactor)*10*time.Millisecond {
			t.Errorf("with no append waiting, the move took %s, want pauses of %d times each transaction", took, throttleFactor)
		}
	})
}

func TestFailureToMoveJournalEntriesToBoltIsFatal(t *testing.T) {
	s, said := storageInUse(t)
	must(t, s.Log.bolt.Close())
	var err error
	for i := uint64(2); err == nil; i++ {
		err = s.Log.StoreLog(entry(i, 1, 500_000))
		if i > 4*journalHalf/500_000 {
			t.Fatal("the failed move to bolt was not detected")
		}
	}
	wantOneLineError(t, errors.New(<-said), "raft.db cannot be written")
}

// killedWithJournal creates the data directory of a node that was killed. Its newest entries are only in the journal.
func killedWithJournal(t *testing.T) (dir string, want content) {
	t.Helper()
	dir, _ = usedDir(t)
	s, err := Open(dir, "n", hclog.NewNullLogger())
	must(t, err)
	// Stop the journal from moving entries to the bolt database early, so that the following entries stay in the journal.
	s.Log.journal.spare = 0
	for i := range uint64(40) {
		must(t, s.Log.StoreLog(entry(193+i, 4, 200)))
	}
	must(t, s.Log.DeleteRange(225, 232))
	for i := range uint64(30) {
		must(t, s.Log.StoreLog(entry(225+i, 5, 6000)))
	}
	want = contentOf(t, s)
	must(t, simulateKill(s))
	return dir, want
}

func TestFlippedBitsInTheJournalAreNeverServed(t *testing.T) {
	dir, want := killedWithJournal(t)
	path := filepath.Join(dir, journalFile)
	file, err := os.ReadFile(path)
	must(t, err)
	if checkReopen(t, dir, want, "nothing flipped") {
		t.Fatal("an intact journal was refused")
	}
	used := len(bytes.TrimRight(file, "\x00"))
	onDisk, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	defer onDisk.Close()
	flip := func(at, bit int) {
		file[at] ^= 1 << bit
		_, err := onDisk.WriteAt(file[at:at+1], int64(at))
		must(t, err)
	}
	rnd := rand.New(rand.NewPCG(5, 6))
	const flips = 150
	found := 0
	for range flips {
		at, bit := rnd.IntN(used+100), rnd.IntN(8)
		flip(at, bit)
		if checkReopen(t, dir, want, fmt.Sprintf("bit %d of byte %d of %d", bit, at, used)) {
			found++
		}
		flip(at, bit)
	}
	t.Logf("%d of %d flips in %d bytes found", found, flips, used)
	// Half of the journal's bytes are padding at the ends of pages, where a flipped bit goes unnoticed.
	if found < flips/4 {
		t.Errorf("only %d of %d flips were detected; they may have missed the bytes in use", found, flips)
	}
	// A power failure may lose markFile, which records how much of the log has reached the disk. Even without that file, a
	// flipped bit in any journal record but the last must be reported as damage.
	must(t, os.Remove(filepath.Join(dir, markFile)))
	for at := 0; at < used-2*8192; at += 5000 {
		if len(bytes.TrimRight(file[at:at+8], "\x00")) == 0 {
			continue // padding after a record
		}
		flip(at, 0)
		if !checkReopen(t, dir, want, fmt.Sprintf("byte %d of %d, without the mark", at, used)) {
			t.Errorf("a bit of byte %d was not noticed", at)
		}
		flip(at, 0)
	}
}

func TestMissingOrIncompleteJournalIsRefused(t *testing.T) {
	used, _ := killedWithJournal(t)
	for what, tc := range map[string]struct {
		damage func(path string) error
		want   string
	}{
		"gone":    {os.Remove, "it is missing although raft.db requires it"},
		"cut off": {func(path string) error { return os.Truncate(path, journalHalf) }, "4194304 bytes instead of 8388608"},
		"emptied": {func(path string) error { return os.WriteFile(path, make([]byte, 2*journalHalf), 0o600) }, "its most recent writes are missing"},
	} {
		t.Run(what, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			must(t, os.CopyFS(dir, os.DirFS(used)))
			must(t, tc.damage(filepath.Join(dir, journalFile)))
			for range 2 { // a refused directory must also be refused the next time
				_, err := Open(dir, "n", hclog.NewNullLogger())
				wantOneLineError(t, err, tc.want)
			}
		})
	}
}

// A clean shutdown moves all entries to raft.db, so that the log does not depend on the journal.
func TestLogIsCompleteWithoutTheJournalAfterACleanShutdown(t *testing.T) {
	dir, want := killedWithJournal(t)
	looked, err := inspectLog(dir, "", 150)
	must(t, err)
	if looked.layout != layoutJournal {
		t.Error("after a kill, raft.db does not record that a journal is in use")
	}
	s, err := Open(dir, "n", hclog.NewNullLogger())
	must(t, err)
	must(t, s.Close())
	must(t, os.Remove(filepath.Join(dir, journalFile)))
	bolt, err := openBolt(filepath.Join(dir, logFile), true)
	must(t, err)
	kind, err := bolt.Get(keyLayout)
	must(t, err)
	must(t, bolt.Close())
	if value, ok := unsealValue(keyLayout, kind); !ok || string(value) != layoutBolt {
		t.Errorf("raft.db says %q", value)
	}
	s, err = openReadOnly(dir)
	must(t, err)
	defer s.Log.Close()
	if !contentOf(t, s).equal(want) {
		t.Error("the content differs without the journal")
	}
}

// longLog returns a log with the given number of entries, all of which are in bolt.
func longLog(t *testing.T, entries uint64) *Log {
	t.Helper()
	s, err := Open(filepath.Join(t.TempDir(), "data"), "n", hclog.NewNullLogger())
	must(t, err)
	t.Cleanup(func() { s.Close() })
	for i := uint64(1); i <= entries; i += 256 {
		var batch []*raft.Log
		for j := range uint64(256) {
			batch = append(batch, entry(i+j, 1, 10))
		}
		must(t, s.Log.StoreLogs(batch))
	}
	must(t, s.Log.journal.drain())
	return s.Log
}

// wantLogRange checks the first and the last index of the log.
func wantLogRange(t *testing.T, log *Log, wantFirst, wantLast uint64) {
	t.Helper()
	first, last, err := log.ends()
	must(t, err)
	if first != wantFirst || last != wantLast {
		t.Errorf("entries %d to %d are left, want %d to %d", first, last, wantFirst, wantLast)
	}
}

// Log compaction deletes old entries in short transactions, because each transaction blocks appends. Entries that conflict with a
// new leader's log are deleted in a single transaction, or a gap could remain in the log.
func TestOldEntriesAreDeletedInSmallTransactions(t *testing.T) {
	const entries = 4 * maxDeleteBatch
	log := longLog(t, entries)
	transactions := func(lo, hi uint64) uint64 {
		t.Helper()
		before := log.txid.Load()
		must(t, log.DeleteRange(lo, hi))
		return log.txid.Load() - before
	}
	if n := transactions(1, 3*maxDeleteBatch); n != 3 {
		t.Errorf("%d old entries were deleted in %d transactions, want 3", 3*maxDeleteBatch, n)
	}
	if n := transactions(3*maxDeleteBatch+10, entries); n != 1 {
		t.Errorf("the newest entries were deleted in %d transactions, want 1", n)
	}
	if n := transactions(3*maxDeleteBatch+1, 10); n > 1 {
		t.Errorf("a range that ends before it begins was deleted in %d transactions", n)
	}
	wantLogRange(t, log, 3*maxDeleteBatch+1, 3*maxDeleteBatch+9)
}

// A stopping node interrupts log compaction, which can be finished later. It must still complete a deletion of the newest
// entries.
func TestShutdownInterruptsLogCompactionButNotOtherDeletions(t *testing.T) {
	const entries = 4 * maxDeleteBatch
	log := longLog(t, entries)
	log.OnFailure(func(reason string) { t.Error(reason) }, func() bool { return true })
	must(t, log.DeleteRange(1, 3*maxDeleteBatch))
	wantLogRange(t, log, maxDeleteBatch+1, entries)
	must(t, log.DeleteRange(2*maxDeleteBatch, entries))
	wantLogRange(t, log, maxDeleteBatch+1, 2*maxDeleteBatch-1)
}
