package kubetest

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

type object = map[string]any

var kinds = map[string]string{"pods": "Pod", "jobs": "Job", "events": "Event", "priorityclasses": "PriorityClass", "leases": "Lease"}

// The fake type is an in-memory Kubernetes API server. Stored objects are replaced, never modified. The fake server
// uses the number of events so far as the resource version.
type fake struct {
	mu      sync.Mutex
	objects map[string]object // indexed by kind, namespace and name
	events  []object
	changed chan struct{} // closed when the next event is stored
	lists   []object      // the remaining items of paginated lists, indexed by continue token
}

// NewFake returns an API server for pods, Jobs, Events, Leases and priority classes. It supports resource versions,
// pagination, watches, merge patches and evictions. It ignores selectors and runs no controllers. When a watch times
// out, the fake server sends the error that means that the resource version has expired.
func NewFake() http.Handler {
	f, mux := &fake{objects: map[string]object{}, changed: make(chan struct{})}, http.NewServeMux()
	for _, group := range []string{"/api/v1", "/apis/batch/v1", "/apis/scheduling.k8s.io/v1", "/apis/coordination.k8s.io/v1"} {
		const namespaced = "/namespaces/{namespace}/{resource}"
		for _, path := range []string{"/{resource}", namespaced, namespaced + "/{name}", namespaced + "/{name}/{subresource}"} {
			mux.HandleFunc(group+path, func(w http.ResponseWriter, r *http.Request) {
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
	}
	return mux
}

func metadata(o object, key string) string {
	fields, _ := o["metadata"].(object)
	value, _ := fields[key].(string)
	return value
}

func selects(r *http.Request, o object) bool {
	namespace := r.PathValue("namespace")
	return o["kind"] == kinds[r.PathValue("resource")] && (namespace == "" || namespace == metadata(o, "namespace"))
}

func (f *fake) answer(r *http.Request, body object) (int, object) {
	f.mu.Lock()
	defer f.mu.Unlock()
	kind, namespace := kinds[r.PathValue("resource")], r.PathValue("namespace")
	old, version := f.objects[kind+"/"+namespace+"/"+r.PathValue("name")], metadata(body, "resourceVersion")
	switch {
	case r.PathValue("name") == "" && r.Method == http.MethodGet:
		return http.StatusOK, f.list(r)
	case r.PathValue("name") == "" && f.objects[kind+"/"+namespace+"/"+metadata(body, "name")] != nil:
		return http.StatusConflict, nil
	case r.PathValue("name") == "":
		return http.StatusCreated, f.store("ADDED", merge(body, object{"kind": kind, "status": object{"phase": "Pending"},
			"metadata": object{"namespace": namespace, "name": cmp.Or(metadata(body, "name"), strconv.Itoa(1e6+len(f.events))),
				"uid": strings.ToLower(rand.Text()), "creationTimestamp": time.Now().UTC().Format(time.RFC3339)}}))
	case old == nil:
		return http.StatusNotFound, nil
	case r.Method == http.MethodGet:
		return http.StatusOK, old
	case r.Method == http.MethodDelete:
		return http.StatusOK, f.store("DELETED", old)
	case r.PathValue("subresource") == "eviction":
		return http.StatusCreated, f.store("DELETED", old)
	case version != "" && version != metadata(old, "resourceVersion"):
		return http.StatusConflict, nil
	}
	return http.StatusOK, f.store("MODIFIED", merge(old, body))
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

func (f *fake) store(change string, o object) object {
	o = merge(o, object{"metadata": object{"resourceVersion": strconv.Itoa(len(f.events) + 1)}})
	key := o["kind"].(string) + "/" + metadata(o, "namespace") + "/" + metadata(o, "name")
	f.objects[key] = o
	if change == "DELETED" {
		delete(f.objects, key)
	}
	f.events = append(f.events, object{"type": change, "object": o})
	close(f.changed)
	f.changed = make(chan struct{})
	return o
}

// The list method returns pages of 50 objects and ignores the requested page size, as a real server may do.
func (f *fake) list(r *http.Request) object {
	const page = 50
	var items []object
	for _, key := range slices.Sorted(maps.Keys(f.objects)) {
		if selects(r, f.objects[key]) {
			items = append(items, f.objects[key])
		}
	}
	list := object{"kind": kinds[r.PathValue("resource")] + "List", "metadata": object{"resourceVersion": strconv.Itoa(len(f.events))}, "items": items}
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
			if selects(r, events[sent]["object"].(object)) {
				_ = stream.Encode(events[sent])
			}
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
