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
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
)

const (
	// requestTimeout matches the API server's default timeout for one request.
	requestTimeout = time.Minute
	// watchTime is how long the gate watches for pod changes before it lists all pods and bookings again.
	watchTime = 10 * time.Minute
	// The constant unfinished is a Kubernetes field selector that excludes finished pods. A watch that uses the
	// selector reports a finished pod as deleted.
	unfinished = "status.phase!=Succeeded,status.phase!=Failed"
)

// kubernetes is a minimal Kubernetes API client that can list, watch and patch pods.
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

func podsPath(namespace string) string {
	if namespace == "" {
		return "/api/v1/pods"
	}
	return "/api/v1/namespaces/" + url.PathEscape(namespace) + "/pods"
}

func (k *kubernetes) send(ctx context.Context, method, path string, patch []byte) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, k.server+path, bytes.NewReader(patch))
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "seatkeeper-gate")
	if patch != nil {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	if k.tokenFile != "" {
		token, err := files.ReadLimited(k.tokenFile, files.MaxStateBytes)
		if err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	}
	resp, err := k.http.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	refusal := &statusError{resp.StatusCode, http.StatusText(resp.StatusCode)}
	_ = json.NewDecoder(io.LimitReader(resp.Body, files.MaxStateBytes)).Decode(refusal) // a proxy's error may not be JSON
	return nil, refusal
}

func (k *kubernetes) call(ctx context.Context, method, path string, patch []byte, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	body, err := k.send(ctx, method, path, patch)
	if err != nil {
		return err
	}
	defer body.Close()
	err = json.NewDecoder(body).Decode(answer)
	_, _ = io.Copy(io.Discard, body) // drain the body so that HTTP/1 can reuse the connection
	return err
}

// The list method calls the callback for each unfinished pod, and returns the resource version where a watch should
// start.
func (k *kubernetes) list(ctx context.Context, namespace string, visit func(*pod)) (version string, err error) {
	for query := (url.Values{"fieldSelector": {unfinished}, "limit": {"500"}}); ; {
		var page struct {
			Kind     string
			Metadata struct{ ResourceVersion, Continue string }
			Items    []pod
		}
		if err := k.call(ctx, http.MethodGet, podsPath(namespace)+"?"+query.Encode(), nil, &page); err != nil {
			return "", err
		}
		if page.Kind != "PodList" { // other JSON would decode as an empty pod list, and the gate would release all seats
			return "", fmt.Errorf("%s did not return a list of pods: check --server", k.server)
		}
		for _, p := range page.Items {
			visit(&p)
		}
		if page.Metadata.Continue == "" {
			return page.Metadata.ResourceVersion, nil
		}
		query.Set("continue", page.Metadata.Continue)
	}
}

// A change is one event from a Kubernetes watch.
type change struct {
	Type   string
	Object pod
}

// The watch method sends pod changes to a channel until the server closes the watch. Only changes after the given
// resource version are sent.
func (k *kubernetes) watch(ctx context.Context, namespace, version string, to chan<- *change) error {
	ctx, cancel := context.WithTimeout(ctx, watchTime+requestTimeout)
	defer cancel()
	query := url.Values{"fieldSelector": {unfinished}, "watch": {"true"}, "resourceVersion": {version}, "timeoutSeconds": {fmt.Sprint(watchTime.Seconds())}}
	body, err := k.send(ctx, http.MethodGet, podsPath(namespace)+"?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	defer body.Close()
	for stream := json.NewDecoder(body); ; {
		var c change
		if err := stream.Decode(&c); errors.Is(err, io.EOF) || c.Type == "ERROR" { // an ERROR event means that the resource version is too old to watch
			return nil
		} else if err != nil {
			return err
		}
		select {
		case to <- &c:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// The fields type is an object in a JSON merge patch. A nil value removes the field.
type fields = map[string]any

// The patch method updates a pod. The update fails with a conflict if the pod has changed since it was read, or if a
// new pod has taken its name.
func (k *kubernetes) patch(ctx context.Context, p *pod, annotations, spec fields) (patched *pod, err error) {
	body, _ := json.Marshal(fields{"metadata": fields{"resourceVersion": p.Metadata.ResourceVersion, "annotations": annotations}, "spec": spec}) // strings always marshal
	patched = &pod{}
	return patched, k.call(ctx, http.MethodPatch, podsPath(p.Metadata.Namespace)+"/"+url.PathEscape(p.Metadata.Name), body, patched)
}
