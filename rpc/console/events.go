package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"
)

const (
	// lookEvery is the shortest time between two looks at the cluster, and so between two
	// frames: faster than people read.
	lookEvery = time.Second
	// frameUnit: a larger frame comes more seldom in proportion, so that a cluster of
	// thousands of pools costs a viewer no more than this many bytes a second.
	frameUnit = 64 << 10
	// lookSeldom is the longest time between two looks, for the largest frames.
	lookSeldom = 10 * time.Second
	// lookTimeout bounds one look: a majority that does not answer by then will not.
	lookTimeout = 4 * time.Second
	// maxViewers bounds the open pages of a node; each is a connection and a goroutine.
	maxViewers = 64
	// aliveEvery lets the page notice a dead connection within seconds, and keeps proxies from
	// closing a stream on which nothing changes.
	aliveEvery = time.Second
)

// hub keeps the feeds.
type hub struct {
	api      http.Handler
	stopping <-chan struct{}

	mu      sync.Mutex
	feeds   map[viewed]*feed
	viewers int
}

// viewed is what makes two viewers see the same: who they are and which tenant they chose.
type viewed struct {
	authorization, tenant string
	certificate           [sha256.Size]byte
}

// frame is what is sent. Its parts are the API's own JSON.
type frame struct {
	// Stale: no leader answered; this is the node's own state and may be old.
	Stale  bool            `json:"stale"`
	Status json.RawMessage `json:"status"`
	Peers  json.RawMessage `json:"peers,omitempty"`
	Who    json.RawMessage `json:"who"`
	// Calls are those of pageCalls that this viewer may make.
	Calls []string `json:"calls"`
	// Self is /v1/sys/health of the node that serves the page.
	Self json.RawMessage `json:"self,omitempty"`
}

// answer is what the API said to one call.
type answer struct {
	code int
	body []byte
}

func newHub(api http.Handler, stopping <-chan struct{}) *hub {
	return &hub{api: api, stopping: stopping, feeds: map[viewed]*feed{}}
}

func viewedBy(r *http.Request) viewed {
	v := viewed{authorization: r.Header.Get("Authorization"), tenant: r.URL.Query().Get("tenant")}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		v.certificate = sha256.Sum256(r.TLS.PeerCertificates[0].Raw)
	}
	return v
}

// serve is one viewer: it is sent the newest frame whenever there is a newer one, never
// a backlog.
func (h *hub) serve(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Sec-Fetch-Site") == "cross-site" {
		http.Error(w, "a page of another site cannot watch here", http.StatusForbidden)
		return
	}
	first, refused := h.look(r.Context(), r)
	if refused != nil {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(refused.code)
		_, _ = w.Write(refused.body)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // of nginx, which else keeps events back
	if r.URL.Query().Get("once") == "true" {  // a browser that is short of connections
		_, _ = w.Write(event("frame", first))
		return
	}
	frames, leave, ok := h.join(r)
	if !ok { // the frame lets the page link to the other nodes
		_, _ = w.Write(event("full", first))
		return
	}
	defer leave()
	h.stream(w, r, first, frames)
}

func event(name string, data []byte) []byte {
	return fmt.Appendf(nil, "event: %s\ndata: %s\n\n", name, data)
}

func (h *hub) stream(w http.ResponseWriter, r *http.Request, first []byte, frames <-chan []byte) {
	conn := http.NewResponseController(w)
	send := func(data []byte) bool {
		if _, err := w.Write(data); err != nil {
			return false
		}
		return conn.Flush() == nil
	}
	if !send(event("frame", first)) {
		return
	}
	alive := time.NewTicker(aliveEvery)
	defer alive.Stop()
	for {
		sent := true
		select {
		case data, ok := <-frames:
			if !ok { // refused: the page finds out why when it comes back
				return
			}
			sent = send(event("frame", data))
		case <-alive.C:
			sent = send([]byte(": alive\n\n"))
		case <-r.Context().Done():
			return
		case <-h.stopping:
			return
		}
		if !sent {
			return
		}
	}
}

// look asks the API what there is. refused is an answer that no other node would give
// differently: without a token, or with a wrong tenant.
func (h *hub) look(ctx context.Context, r *http.Request) (data []byte, refused *answer) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	query := url.Values{}
	if tenant := r.URL.Query().Get("tenant"); tenant != "" {
		query.Set("tenant", tenant)
	}
	who := h.call(ctx, r, "/v1/whoami", nil)
	var viewer identity
	if who.code != http.StatusOK || json.Unmarshal(who.body, &viewer) != nil {
		return nil, &who
	}
	f := frame{Who: bytes.TrimSpace(who.body), Calls: viewer.calls()}
	status := h.call(ctx, r, "/v1/status", query)
	if status.code >= 500 || status.code == http.StatusTemporaryRedirect {
		f.Stale = true
		query.Set("stale", "true")
		status = h.call(context.WithoutCancel(ctx), r, "/v1/status", query)
	}
	if status.code != http.StatusOK {
		return nil, &status
	}
	f.Status = bytes.TrimSpace(status.body)
	if peers := h.call(ctx, r, "/v1/status/peers", nil); peers.code == http.StatusOK {
		f.Peers = bytes.TrimSpace(peers.body)
	}
	if self := h.call(ctx, r, "/v1/sys/health", nil); json.Valid(self.body) {
		f.Self = withoutTime(self.body)
	}
	data, err := json.Marshal(f)
	if err != nil {
		return nil, &answer{http.StatusInternalServerError, []byte(err.Error())}
	}
	return data, nil
}

// withoutTime takes the wall clock out of the health, which else made each frame new.
func withoutTime(health []byte) json.RawMessage {
	var fields map[string]any
	if json.Unmarshal(health, &fields) != nil {
		return nil
	}
	delete(fields, "server_time_utc")
	out, _ := json.Marshal(fields)
	return out
}

// call sends one GET to the API as the viewer would.
func (h *hub) call(ctx context.Context, viewer *http.Request, path string, query url.Values) answer {
	r := viewer.Clone(ctx)
	r.URL = &url.URL{Path: path, RawQuery: query.Encode()}
	r.RequestURI = r.URL.RequestURI()
	r.Method, r.Body, r.ContentLength = http.MethodGet, http.NoBody, 0
	r.Pattern = ""
	r.Header = http.Header{"X-Seatkeeper-Forward": {"1"}, "Accept": {"application/json"}}
	if a := viewer.Header.Get("Authorization"); a != "" {
		r.Header.Set("Authorization", a)
	}
	w := recorder{header: http.Header{}, answer: answer{code: http.StatusOK}}
	h.api.ServeHTTP(&w, r)
	return w.answer
}

// recorder keeps an answer instead of sending it.
type recorder struct {
	header http.Header
	answer answer
	begun  bool
}

func (w *recorder) Header() http.Header { return w.header }

func (w *recorder) WriteHeader(code int) {
	if !w.begun {
		w.begun, w.answer.code = true, code
	}
}

func (w *recorder) Write(p []byte) (int, error) {
	w.begun = true
	w.answer.body = append(w.answer.body, p...)
	return len(p), nil
}
