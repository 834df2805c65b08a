package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeAPI is a mock of a node's JSON API.
type fakeAPI struct {
	mu          sync.Mutex
	index       int    // the raft_index field of the mock's status response
	leader      bool   // whether the cluster has a leader; if not, status requests get 503 unless they allow stale data
	token       string // the required access token, if not empty
	omitted     bool   // whether a brief status is shortened
	statusReads int    // the number of status requests that succeeded
	requests    []*http.Request
}

func (f *fakeAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests = append(f.requests, r)
	stale := r.URL.Query().Get("stale") == "true"
	switch {
	case f.token != "" && r.Header.Get("Authorization") != "Bearer "+f.token:
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprint(w, `{"reason":"unauthenticated"}`)
	case r.URL.Path == "/v1/status" && !f.leader && !stale:
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == "/v1/status" && f.omitted && r.URL.Query().Get("brief") == "true":
		f.statusReads++
		fmt.Fprint(w, `{"leader":"n1","omitted":{"tenants":500}}`)
	case r.URL.Path == "/v1/status":
		f.statusReads++
		fmt.Fprintf(w, `{"raft_index":"%d","leader":"n1"}`+"\n", f.index)
	case r.URL.Path == "/v1/status/peers":
		fmt.Fprint(w, `{"peers":[]}`)
	case r.URL.Path == "/v1/sys/health":
		fmt.Fprintf(w, `{"node":"n1","server_time_utc":%d}`, time.Now().Unix())
	case r.URL.Path == "/v1/whoami":
		fmt.Fprint(w, `{}`)
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}

func (f *fakeAPI) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fakeAPI) statusReadCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.statusReads
}

// streamRecorder is a ResponseWriter whose body the test can read while the handler is still writing.
type streamRecorder struct {
	header http.Header
	code   int
	begun  chan struct{}
	chunks chan string
	once   sync.Once
}

func (p *streamRecorder) Header() http.Header { return p.header }
func (p *streamRecorder) WriteHeader(code int) {
	p.once.Do(func() { p.code = code; close(p.begun) })
}
func (p *streamRecorder) Write(b []byte) (int, error) {
	p.WriteHeader(http.StatusOK)
	p.chunks <- string(b)
	return len(b), nil
}
func (p *streamRecorder) Flush() {}

func watch(t *testing.T, c *Console, headers ...string) (*streamRecorder, context.CancelFunc) {
	t.Helper()
	ctx, leave := context.WithCancel(context.Background())
	r := httptest.NewRequest(http.MethodGet, "/ui/events", nil).WithContext(ctx)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	p := &streamRecorder{header: http.Header{}, begun: make(chan struct{}), chunks: make(chan string, 1000)}
	go func() {
		c.ServeHTTP(p, r)
		p.WriteHeader(http.StatusOK)
		close(p.chunks)
	}()
	<-p.begun
	return p, leave
}

// next waits for the next dashboard update on the event stream. ok is false if the stream has closed.
func (p *streamRecorder) next(t *testing.T) (f frame, ok bool) {
	t.Helper()
	for chunk := range p.chunks {
		data, is := strings.CutPrefix(chunk, "event: frame\ndata: ")
		if !is {
			continue
		}
		if err := json.Unmarshal([]byte(data), &f); err != nil {
			t.Fatalf("%v in %q", err, chunk)
		}
		return f, true
	}
	return f, false
}

// drain discards everything that the event stream has sent so far, and returns the number of updates that it discarded.
func (p *streamRecorder) drain() (frames int) {
	for synctest.Wait(); len(p.chunks) > 0; {
		if strings.HasPrefix(<-p.chunks, "event: frame") {
			frames++
		}
	}
	return frames
}

func TestEventStreamSendsChangesAtMostOncePerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &fakeAPI{leader: true, index: 1}
		p, leave := watch(t, New(api, nil))
		defer synctest.Wait()
		defer leave()
		if got := p.header.Get("Content-Type"); got != "text/event-stream" {
			t.Errorf("Content-Type %q", got)
		}
		first, _ := p.next(t)
		if string(first.Status) != `{"raft_index":"1","leader":"n1"}` || first.Stale || !slices.Contains(first.Calls, "GET /v1/tokens") || string(first.Self) != `{"node":"n1"}` {
			t.Errorf("first frame %+v: %s %s", first, first.Status, first.Self)
		}
		begun := time.Now()
		api.set(func() { api.index = 2 })
		_, _ = p.next(t)
		if took := time.Since(begun); took > pollInterval {
			t.Errorf("a change was shown after %s", took)
		}
		for i := range 20 { // ten changes a second for two seconds
			api.set(func() { api.index = 100 + i })
			time.Sleep(pollInterval / 10)
		}
		time.Sleep(pollInterval)
		if n := p.drain(); n < 2 || n > 3 {
			t.Errorf("%d frames in three seconds of changes, want one a second", n)
		}
		time.Sleep(10 * pollInterval)
		if n := p.drain(); n != 0 {
			t.Errorf("%d frames although nothing changed", n)
		}
		time.Sleep(keepaliveInterval)
		synctest.Wait()
		if n := len(p.chunks); n == 0 {
			t.Error("an idle stream sends no keepalive, so proxies would close it")
		}
	})
}

func TestEventStreamShowsStaleLocalStateWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &fakeAPI{leader: true, index: 1}
		p, leave := watch(t, New(api, nil))
		defer synctest.Wait()
		defer leave()
		for _, leader := range []bool{true, false, true} {
			api.set(func() { api.leader = leader; api.index++ })
			f, _ := p.next(t)
			if leader && string(f.Status) == `{"raft_index":"1","leader":"n1"}` {
				f, _ = p.next(t) // skips the initial update, which was sent before the status first changed
			}
			if f.Stale == leader {
				t.Errorf("leader %v: stale %v", leader, f.Stale)
			}
		}
	})
}

func TestDashboardViewersShareOneStatusPollerThatStopsWhenTheLastLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &fakeAPI{leader: true}
		c := New(api, nil)
		var leaves []context.CancelFunc
		for range maxViewers {
			p, leave := watch(t, c)
			if !strings.HasPrefix(<-p.chunks, "event: frame") {
				t.Fatalf("viewer %d: %d", len(leaves), p.code)
			}
			leaves = append(leaves, leave)
		}
		polling, leave := watch(t, c)
		defer leave()
		if _, ok := polling.next(t); !ok {
			t.Error("the viewer beyond the limit got no frame")
		}
		if _, open := <-polling.chunks; open {
			t.Error("the viewer beyond the limit got a stream")
		}
		before := api.statusReadCount()
		time.Sleep(10*pollInterval + pollInterval/2)
		if n := api.statusReadCount() - before; n > 10 {
			t.Errorf("%d polls in ten seconds for %d viewers, want one a second", n, maxViewers)
		}
		for _, leave := range leaves {
			leave()
		}
		synctest.Wait()
		before = api.statusReadCount()
		time.Sleep(10 * pollInterval)
		if n := api.statusReadCount() - before; n != 0 {
			t.Errorf("%d polls although there are no viewers", n)
		}
		if p, leave := watch(t, c); !strings.HasPrefix(<-p.chunks, "event: frame") {
			t.Errorf("after all left: %d", p.code)
		} else {
			leave()
		}
		synctest.Wait()
	})
}

func TestEachDashboardViewerIsAuthorizedWithItsOwnAccessToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &fakeAPI{leader: true, token: "right"}
		c := New(api, nil)
		good, leave := watch(t, c, "Authorization", "Bearer right")
		defer synctest.Wait()
		defer leave()
		if _, ok := good.next(t); !ok {
			t.Fatal("a viewer with a valid token gets no frame")
		}
		for _, headers := range [][]string{nil, {"Authorization", "Bearer wrong"}} {
			bad, leave := watch(t, c, headers...)
			if bad.code != http.StatusUnauthorized {
				t.Errorf("%v: %d, want 401", headers, bad.code)
			}
			if body := <-bad.chunks; !strings.Contains(body, "unauthenticated") {
				t.Errorf("%v: the body is %q", headers, body)
			}
			leave()
		}
		// The stream closes if the viewer's token is revoked.
		api.set(func() { api.token = "another" })
		for end := time.Now().Add(time.Minute); ; {
			if _, ok := good.next(t); !ok {
				break
			}
			if time.Now().After(end) { // the test runs on a simulated clock
				t.Error("a viewer still gets frames a minute after its token was revoked")
				leave()
				break
			}
		}
		api.set(func() {
			for _, r := range api.requests {
				if r.Header.Get("X-Seatkeeper-Forward") != "1" {
					t.Errorf("the request for %s does not ask for forwarding", r.URL)
				}
			}
		})
	})
}

func TestEventStreamsCloseWhenTheNodeStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopping := make(chan struct{})
		p, leave := watch(t, New(&fakeAPI{leader: true}, stopping))
		defer leave()
		close(stopping)
		for range p.chunks {
		}
		synctest.Wait()
	})
}

func TestLargerDashboardUpdatesAreSentLessOften(t *testing.T) {
	for size, want := range map[int]time.Duration{0: pollInterval, maxBytesPerSecond: pollInterval, 3 * maxBytesPerSecond: 3 * pollInterval, 1000 * maxBytesPerSecond: maxPollInterval} {
		if got := pauseAfter(size); got != want {
			t.Errorf("after %d bytes: %s, want %s", size, got, want)
		}
	}
}

func TestStatusOfManyTenantsIsPolledLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &fakeAPI{leader: true, omitted: true}
		p, leave := watch(t, New(api, nil))
		defer synctest.Wait()
		defer leave()
		if first, _ := p.next(t); first.PauseMs != 10_000 {
			t.Errorf("a page without a stream would poll every %d ms", first.PauseMs)
		}
		time.Sleep(time.Minute)
		if n := api.statusReadCount(); n > 7 {
			t.Errorf("%d polls in a minute, want one every ten seconds", n)
		}
	})
}

func TestEventStreamRefusesCrossSiteRequests(t *testing.T) {
	if w := get(t, New(&fakeAPI{leader: true}, nil), "/ui/events", "Sec-Fetch-Site", "cross-site"); w.Code != http.StatusForbidden {
		t.Errorf("%d, want 403", w.Code)
	}
}
