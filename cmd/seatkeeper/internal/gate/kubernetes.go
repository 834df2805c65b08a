package gate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

const (
	// requestTimeout matches the API server's default timeout for one request.
	requestTimeout = time.Minute
	// watchTime is how long the gate watches for changes before it lists all pods, Jobs and bookings again.
	watchTime = 10 * time.Minute
)

// A resource is a kind of Kubernetes object.
type resource struct{ name, apiVersion, plural, fieldSelector string }

var (
	// The selector excludes finished pods. A watch that uses it reports a finished pod as deleted.
	podKind      = &resource{"Pod", "v1", "pods", "status.phase!=Succeeded,status.phase!=Failed"}
	anyPodKind   = &resource{"Pod", "v1", "pods", ""}
	jobKind      = &resource{"Job", "batch/v1", "jobs", ""}
	eventKind    = &resource{"Event", "v1", "events", ""}
	leaseKind    = &resource{"Lease", "coordination.k8s.io/v1", "leases", ""}
	priorityKind = &resource{"PriorityClass", "scheduling.k8s.io/v1", "priorityclasses", ""}
)

// kubernetes is a minimal Kubernetes API client that can get, list, watch, patch and create objects.
type kubernetes struct {
	http   *http.Client
	server string
	// tokenFile is read for every request, because the kubelet rotates the token. If tokenFile is empty, no token is
	// sent.
	tokenFile string
}

// statusError is an error response from the API server.
type statusError struct {
	Code    int
	Message string
}

func (e *statusError) Error() string {
	return fmt.Sprintf("the Kubernetes API returned %d: %s", e.Code, e.Message)
}

func statusOf(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.Code
	}
	return 0
}

// The path method returns the URL path of the objects in a namespace. An empty namespace means all namespaces.
func (r *resource) path(namespace string) string {
	path := "/api/" + r.apiVersion
	if strings.Contains(r.apiVersion, "/") {
		path = "/apis/" + r.apiVersion
	}
	if namespace != "" {
		path += "/namespaces/" + url.PathEscape(namespace)
	}
	return path + "/" + r.plural
}

func (o object) path() string { return o.kind.path(o.Namespace) + "/" + url.PathEscape(o.Name) }

func (k *kubernetes) send(ctx context.Context, method, path string, content fields) (io.ReadCloser, error) {
	var body []byte
	if content != nil {
		body, _ = json.Marshal(content) // the gate's values always marshal
	}
	req, err := http.NewRequestWithContext(ctx, method, k.server+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "seatkeeper-gate")
	switch method {
	case http.MethodPost:
		req.Header.Set("Content-Type", "application/json")
	case http.MethodPatch:
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	if k.tokenFile != "" {
		token, err := fileio.ReadLimited(k.tokenFile, files.MaxStateBytes)
		if err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", "Bearer "+plaintext.Value(token))
	}
	resp, err := k.http.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusCreated {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	refusal := &statusError{resp.StatusCode, http.StatusText(resp.StatusCode)}
	_ = json.NewDecoder(io.LimitReader(resp.Body, files.MaxStateBytes)).Decode(refusal) // a proxy's error may not be JSON
	return nil, refusal
}

func (k *kubernetes) call(ctx context.Context, method, path string, content fields, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	body, err := k.send(ctx, method, path, content)
	if err != nil {
		return err
	}
	defer body.Close()
	err = json.NewDecoder(body).Decode(answer)
	_, _ = io.Copy(io.Discard, body) // drain the body so that HTTP/1 can reuse the connection
	return err
}

// The list function calls the callback for each object, and returns the resource version where a watch should start.
func list[T any](ctx context.Context, k *kubernetes, kind *resource, namespace string, visit func(*T)) (version string, err error) {
	for query := (url.Values{"fieldSelector": {kind.fieldSelector}, "limit": {"500"}}); ; {
		var page struct {
			Kind     string
			Metadata struct{ ResourceVersion, Continue string }
			Items    []T
		}
		if err := k.call(ctx, http.MethodGet, kind.path(namespace)+"?"+query.Encode(), nil, &page); err != nil {
			return "", err
		}
		if page.Kind != kind.name+"List" { // other JSON would decode as an empty list, and the gate would release all seats
			return "", fmt.Errorf("%s did not return a list of %s: check --server", k.server, kind.plural)
		}
		for _, item := range page.Items {
			visit(&item)
		}
		if page.Metadata.Continue == "" {
			return page.Metadata.ResourceVersion, nil
		}
		query.Set("continue", page.Metadata.Continue)
	}
}

// A change is one event from a Kubernetes watch.
type change[T any] struct {
	Type   string
	Object T
}

// The watch function starts to watch the changes after the given resource version. The result of the watch is sent to
// the channel named done when the server closes it or ctx is canceled.
func watch[T any](ctx context.Context, k *kubernetes, kind *resource, namespace, version string, done chan<- error) (<-chan change[T], error) {
	query := url.Values{"fieldSelector": {kind.fieldSelector}, "watch": {"true"}, "resourceVersion": {version}, "timeoutSeconds": {fmt.Sprint(watchTime.Seconds())}}
	ctx, cancel := context.WithTimeout(ctx, watchTime+requestTimeout)
	body, err := k.send(ctx, http.MethodGet, kind.path(namespace)+"?"+query.Encode(), nil)
	if err != nil {
		cancel()
		return nil, err
	}
	changes := make(chan change[T], 1024)
	go func() {
		defer cancel()
		defer body.Close()
		done <- readChanges(ctx, body, changes)
	}()
	return changes, nil
}

func readChanges[T any](ctx context.Context, body io.Reader, to chan<- change[T]) error {
	for stream := json.NewDecoder(body); ; {
		var c change[T]
		if err := stream.Decode(&c); errors.Is(err, io.EOF) || c.Type == "ERROR" { // an ERROR event means that the resource version is too old to watch
			return nil
		} else if err != nil {
			return err
		}
		select {
		case to <- c:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// The fields type is a JSON object. In a merge patch, a nil value removes the field.
type fields = map[string]any

// The patch method updates an object and decodes the result into patched. The update fails with a conflict if the
// object has changed since it was read, or if a new object has taken its name.
func (k *kubernetes) patch(ctx context.Context, o object, annotations, spec fields, patched any) error {
	body := fields{"metadata": fields{"resourceVersion": o.ResourceVersion, "annotations": annotations}, "spec": spec}
	err := k.call(ctx, http.MethodPatch, o.path(), body, patched)
	if statusOf(err) >= http.StatusInternalServerError { // the update may have been applied, and then a repetition conflicts
		err = k.call(ctx, http.MethodPatch, o.path(), body, patched)
	}
	return err
}

// The evict method deletes a pod through the Eviction API, unless the pod has changed since it was read.
func (k *kubernetes) evict(ctx context.Context, o object) error {
	return k.call(ctx, http.MethodPost, o.path()+"/eviction", fields{"apiVersion": "policy/v1", "kind": "Eviction",
		"metadata":      fields{"name": o.Name, "namespace": o.Namespace},
		"deleteOptions": fields{"preconditions": fields{"uid": o.UID, "resourceVersion": o.ResourceVersion}}}, &struct{}{})
}

// outdated reports whether a request failed because the object has changed or is gone. The watch will report that.
func outdated(err error) bool {
	return statusOf(err) == http.StatusConflict || statusOf(err) == http.StatusNotFound
}

// busy reports whether a request failed because the API server is overloaded, is restarting or has timed out.
func busy(err error) bool {
	return slices.Contains([]int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}, statusOf(err))
}
