package console

import (
	"bytes"
	"context"
	"net/http"
	"time"
)

// feed polls the cluster on behalf of all viewers with the same feedKey.
type feed struct {
	viewers map[chan []byte]struct{}
	stop    context.CancelFunc
}

// join adds a viewer to its feed. The frames channel is closed if the API later rejects the viewer's credentials. ok
// is false if the node already has maxViewers viewers.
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
		// The feed uses its first viewer's credentials, but must keep running after that viewer disconnects.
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

// end stops and removes a feed. The caller must hold h.mu.
func (h *hub) end(key feedKey, f *feed) {
	f.stop()
	if h.feeds[key] == f {
		delete(h.feeds, key)
	}
}

// run polls the cluster until the last viewer has left.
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
		data, refused := h.poll(ctx, r)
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
		pause.Reset(pauseAfter(len(last)))
	}
}

// pauseAfter returns the delay before the next poll, given the size of the last frame in bytes.
func pauseAfter(size int) time.Duration {
	return min(max(pollInterval, pollInterval*time.Duration(size)/maxBytesPerSecond), maxPollInterval)
}

// publish sends a frame to every viewer, replacing any frame that the viewer has not read yet.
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

// refuse disconnects all viewers of a feed.
func (h *hub) refuse(key feedKey, f *feed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for ch := range f.viewers {
		close(ch)
		delete(f.viewers, ch)
	}
	h.end(key, f)
}
