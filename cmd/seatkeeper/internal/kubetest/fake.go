package kubetest

import (
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"
)

type object = map[string]any

// The fake type is an in-memory Kubernetes API server. Stored objects are replaced, never modified. The fake server
// uses the number of events so far as the resource version.
type fake struct {
	mu      sync.Mutex
	pods    map[string]object
	events  []object
	changed chan struct{} // closed when the next event is stored
	lists   []object      // the remaining items of paginated lists, indexed by continue token
}

// NewFake returns an API server for pods that supports resource versions, pagination, watches and merge patches. The
// fake server ignores selectors. When a watch times out, the fake server sends the error that means that the resource
// version has expired.
func NewFake() http.Handler {
	f, mux := &fake{pods: map[string]object{}, changed: make(chan struct{})}, http.NewServeMux()
	for _, path := range []string{"/api/v1/pods", pods, pods + "/{name}", pods + "/{name}/status"} {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			if r.FormValue("watch") != "" {
				f.watch(w, r)
				return
			}
			var body object
			_ = json.NewDecoder(r.Body).Decode(&body) // most requests have no body
			code, answer := f.answer(r, body)
			w.WriteHeader(code)
			_ = json.NewEncoder(w).Encode(answer)
		})
	}
	return mux
}

func metadata(o object, key string) string {
	fields, _ := o["metadata"].(object)
	value, _ := fields[key].(string)
	return value
}

func (f *fake) answer(r *http.Request, body object) (int, object) {
	f.mu.Lock()
	defer f.mu.Unlock()
	pod, version := f.pods[r.PathValue("name")], metadata(body, "resourceVersion")
	switch {
	case r.Method == http.MethodGet:
		return http.StatusOK, f.list(r)
	case r.Method == http.MethodPost:
		return http.StatusCreated, f.store("ADDED", merge(body, object{"status": object{"phase": "Pending"},
			"metadata": object{"namespace": "default", "uid": rand.Text(), "creationTimestamp": time.Now().UTC().Format(time.RFC3339)}}))
	case pod == nil:
		return http.StatusNotFound, nil
	case r.Method == http.MethodDelete:
		return http.StatusOK, f.store("DELETED", pod)
	case version != "" && version != metadata(pod, "resourceVersion"):
		return http.StatusConflict, nil
	}
	return http.StatusOK, f.store("MODIFIED", merge(pod, body))
}

func merge(old, patch object) object {
	merged := object{}
	maps.Copy(merged, old)
	for key, value := range patch {
		switch value := value.(type) {
		case nil:
			delete(merged, key)
		case object:
			inner, _ := old[key].(object)
			merged[key] = merge(inner, value)
		default:
			merged[key] = value
		}
	}
	return merged
}

func (f *fake) store(kind string, pod object) object {
	pod = merge(pod, object{"metadata": object{"resourceVersion": strconv.Itoa(len(f.events) + 1)}})
	if f.pods[metadata(pod, "name")] = pod; kind == "DELETED" {
		delete(f.pods, metadata(pod, "name"))
	}
	f.events = append(f.events, object{"type": kind, "object": pod})
	close(f.changed)
	f.changed = make(chan struct{})
	return pod
}

// The list method returns pages of 50 pods and ignores the requested page size, as a real server may do.
func (f *fake) list(r *http.Request) object {
	const page = 50
	var items []object
	for _, name := range slices.Sorted(maps.Keys(f.pods)) {
		items = append(items, f.pods[name])
	}
	list := object{"kind": "PodList", "metadata": object{"resourceVersion": strconv.Itoa(len(f.events))}, "items": items}
	if token, err := strconv.Atoi(r.FormValue("continue")); err == nil {
		list = f.lists[token]
		items = list["items"].([]object)
	}
	if r.FormValue("limit") == "" || len(items) <= page {
		return list
	}
	f.lists = append(f.lists, merge(list, object{"items": items[page:]}))
	return merge(list, object{"items": items[:page], "metadata": object{"continue": strconv.Itoa(len(f.lists) - 1)}})
}

func (f *fake) watch(w http.ResponseWriter, r *http.Request) {
	var timeout <-chan time.Time
	if seconds, err := strconv.Atoi(r.FormValue("timeoutSeconds")); err == nil {
		timeout = time.After(time.Duration(seconds) * time.Second)
	}
	sent, _ := strconv.Atoi(r.FormValue("resourceVersion"))
	for stream := json.NewEncoder(w); ; {
		f.mu.Lock()
		events, changed := f.events, f.changed
		f.mu.Unlock()
		for ; sent < len(events); sent++ {
			_ = stream.Encode(events[sent])
		}
		_ = http.NewResponseController(w).Flush()
		select {
		case <-changed:
		case <-timeout:
			_ = stream.Encode(object{"type": "ERROR", "object": object{"status": "Failure", "code": http.StatusGone}})
			return
		case <-r.Context().Done():
			return
		}
	}
}
