package console

import (
	"bytes"
	"context"
	"net/http"
	"time"
)

// feed polls the cluster for all open dashboards that have the same credentials and selected tenant.
type feed struct {
	viewers map[chan []byte]struct{}
	stop    context.CancelFunc
}

// join subscribes an open dashboard to updates. The returned channel is closed if the API later rejects the user's
// credentials. join fails if the node already serves maxViewers dashboards.
func (h *hub) join(r *http.Request) (frames <-chan []byte, leave func(), ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.viewers >= maxViewers {
		return nil, nil, false
	}
	h.viewers++
	key := feedKeyOf(r)
	f := h.feeds[key]
	if f == nil {
		// Polling uses the credentials of the first dashboard that subscribed, but must continue after that dashboard
		// disconnects.
		ctx, stop := context.WithCancel(context.WithoutCancel(r.Context()))
		f = &feed{viewers: map[chan []byte]struct{}{}, stop: stop}
		h.feeds[key] = f
		go h.run(ctx, key, f, r)
	}
	ch := make(chan []byte, 1)
	f.viewers[ch] = struct{}{}
	return ch, func() { h.leave(key, f, ch) }, true
}

func (h *hub) leave(key feedKey, f *feed, ch chan []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.viewers--
	delete(f.viewers, ch)
	if len(f.viewers) == 0 {
		h.end(key, f)
	}
}

// end stops the polling for a group of dashboards. The caller must hold h.mu.
func (h *hub) end(key feedKey, f *feed) {
	f.stop()
	if h.feeds[key] == f {
		delete(h.feeds, key)
	}
}

// run polls the cluster until the last subscribed dashboard has been closed.
func (h *hub) run(ctx context.Context, key feedKey, f *feed, r *http.Request) {
	var last []byte
	pause := time.NewTimer(pollInterval)
	defer pause.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.stopping:
			return
		case <-pause.C:
		}
		data, delay, refused := h.poll(ctx, r)
		if ctx.Err() != nil {
			return
		}
		if refused != nil && refused.code < 500 && refused.code != http.StatusTooManyRequests {
			h.refuse(key, f)
			return
		}
		if refused == nil && !bytes.Equal(data, last) {
			last = data
			h.publish(f, data)
		}
		pause.Reset(max(delay, pollInterval))
	}
}

// pauseAfter returns the delay before the next poll, given the size of the last update in bytes.
func pauseAfter(size int) time.Duration {
	return min(max(pollInterval, pollInterval*time.Duration(size)/maxBytesPerSecond), maxPollInterval)
}

// publish sends an update to every subscribed dashboard, replacing any update that the dashboard has not read yet.
func (h *hub) publish(f *feed, data []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for ch := range f.viewers {
		select {
		case <-ch:
		default:
		}
		ch <- data // cannot block, because the buffer is empty and there is no other sender
	}
}

// refuse disconnects all dashboards that share the rejected credentials.
func (h *hub) refuse(key feedKey, f *feed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for ch := range f.viewers {
		close(ch)
		delete(f.viewers, ch)
	}
	h.end(key, f)
}
