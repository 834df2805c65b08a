package kubetest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

const pods = "/api/v1/namespaces/default/pods"

// Client calls a Kubernetes API server and fails the test if a call is rejected.
type Client struct {
	T          *testing.T
	URL, Token string
	HTTP       *http.Client
}

// Pod holds the pod fields that tests read.
type Pod struct {
	Metadata struct {
		Name, DeletionTimestamp string
		Annotations             map[string]string
	}
	Spec   struct{ SchedulingGates []any }
	Status struct{ Phase string }
}

// MayRun reports whether the pod is pending and has no scheduling gate.
func (p Pod) MayRun() bool { return len(p.Spec.SchedulingGates) == 0 && p.Status.Phase == "Pending" }

func (c *Client) send(method, path, body string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(c.T.Context(), method, c.URL+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.Token)
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text)
	}
	return resp.Body, nil
}

func (c *Client) must(err error) {
	if err != nil {
		c.T.Fatal(err)
	}
}

func (c *Client) call(method, path, body string) []byte {
	answer, err := c.send(method, path, body)
	c.must(err)
	defer answer.Close()
	text, err := io.ReadAll(answer)
	c.must(err)
	return text
}

// Create creates a pod with a scheduling gate, like the example in docs/schedulers.md.
func (c *Client) Create(name, seats string) {
	c.call(http.MethodPost, pods, fmt.Sprintf(`{"metadata": {"name": %q, "annotations": {"seatkeeper.dev/seats": %q}},
		"spec": {"schedulingGates": [{"name": "seatkeeper.dev/seats"}], "containers": [{"name": "job", "image": "job", "env": [
			{"name": "SEATKEEPER_BOOKING", "valueFrom": {"fieldRef": {"fieldPath": "metadata.annotations['seatkeeper.dev/booking']"}}}]}]}}`, name, seats))
}

// Patch applies a JSON merge patch.
func (c *Client) Patch(name, patch string) { c.call(http.MethodPatch, pods+"/"+name, patch) }

// Finish sets the phase of a pod.
func (c *Client) Finish(name, phase string) {
	c.Patch(name+"/status", fmt.Sprintf(`{"status": {"phase": %q}}`, phase))
}

// Delete deletes a pod immediately.
func (c *Client) Delete(name string) { c.call(http.MethodDelete, pods+"/"+name, "") }

// List returns all pods, sorted by name.
func (c *Client) List() []Pod {
	var list struct{ Items []Pod }
	c.must(json.Unmarshal(c.call(http.MethodGet, pods, ""), &list))
	return list.Items
}

// Watch returns a channel that receives a pod each time it changes. A deleted pod has the phase "Deleted". The
// channel buffers the given number of changes.
func (c *Client) Watch(backlog int) <-chan Pod {
	body, err := c.send(http.MethodGet, pods+"?watch=true&resourceVersion=0", "")
	c.must(err)
	changes := make(chan Pod, backlog)
	go func() {
		defer body.Close()
		for stream := json.NewDecoder(body); ; {
			var event struct {
				Type   string
				Object Pod
			}
			if stream.Decode(&event) != nil {
				return
			}
			// A real API server marks a pod for deletion before removing it. A pod that is marked for deletion before
			// it is scheduled will never run.
			if event.Type == "DELETED" || event.Object.Metadata.DeletionTimestamp != "" {
				event.Object.Status.Phase = "Deleted"
			}
			changes <- event.Object
		}
	}()
	return changes
}
