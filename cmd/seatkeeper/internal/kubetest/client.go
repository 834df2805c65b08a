package kubetest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// Client calls a Kubernetes API server and fails the test if a call is rejected.
type Client struct {
	T          *testing.T
	URL, Token string
	HTTP       *http.Client
	Namespace  string // empty means "default"
}

// In returns a client for another namespace.
func (c Client) In(namespace string) *Client {
	c.Namespace = namespace
	return &c
}

func (c *Client) namespace() string { return cmp.Or(c.Namespace, "default") }
func (c *Client) pods() string      { return "/api/v1/namespaces/" + c.namespace() + "/pods" }
func (c *Client) jobs() string      { return "/apis/batch/v1/namespaces/" + c.namespace() + "/jobs" }

// Pod holds the pod fields that tests read.
type Pod struct {
	Metadata struct {
		Name, UID, DeletionTimestamp string
		Annotations                  map[string]string
	}
	Spec struct {
		NodeName        string
		SchedulingGates []any
	}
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

// Call sends a request and returns the body of the response.
func (c *Client) Call(method, path, body string) []byte {
	answer, err := c.send(method, path, body)
	c.must(err)
	defer answer.Close()
	text, err := io.ReadAll(answer)
	c.must(err)
	return text
}

// Manifest combines JSON objects. Each one is applied to the earlier ones as a merge patch.
func Manifest(parts ...string) string {
	all := object{}
	for _, part := range parts {
		var o object
		if err := json.Unmarshal([]byte(part), &o); err != nil {
			panic(fmt.Sprintf("%v in %s", err, part))
		}
		all = merge(all, o)
	}
	text, _ := json.Marshal(all) // decoded JSON always marshals
	return string(text)
}

// Template returns a pod template with a scheduling gate, like the example in docs/integrate/kubernetes.md.
func Template(seats string, patches ...string) string {
	return Manifest(append([]string{fmt.Sprintf(`{"metadata": {"annotations": {"seatkeeper.dev/seats": %q}},
		"spec": {"schedulingGates": [{"name": "seatkeeper.dev/seats"}], "restartPolicy": "Never", "containers": [{"name": "job", "image": "job", "env": [
			{"name": "SEATKEEPER_BOOKING", "valueFrom": {"fieldRef": {"fieldPath": "metadata.annotations['seatkeeper.dev/booking']"}}}]}]}}`, seats)}, patches...)...)
}

// Create creates a pod from Template.
func (c *Client) Create(name, seats string, patches ...string) {
	c.Call(http.MethodPost, c.pods(), Manifest(Template(seats, patches...), fmt.Sprintf(`{"metadata": {"name": %q}}`, name)))
}

// CreateJob creates an Indexed Job whose pods all run at the same time.
func (c *Client) CreateJob(name string, pods int, seats string, patches ...string) {
	c.Call(http.MethodPost, c.jobs(), Manifest(append([]string{fmt.Sprintf(`{"metadata": {"name": %q},
		"spec": {"completionMode": "Indexed", "parallelism": %d, "completions": %[2]d, "template": %s}}`, name, pods, Template(seats))}, patches...)...))
}

// Suspended is a patch for CreateJob. It moves the request for seats from the pod template to a suspended Job.
func Suspended(seats string) string {
	return fmt.Sprintf(`{"metadata": {"annotations": {"seatkeeper.dev/seats": %q}},
		"spec": {"suspend": true, "template": {"metadata": null, "spec": {"schedulingGates": null}}}}`, seats)
}

// PatchJob applies a JSON merge patch to a Job.
func (c *Client) PatchJob(name, patch string) { c.Call(http.MethodPatch, c.jobs()+"/"+name, patch) }

// DeleteJob deletes a Job. The garbage collector of a real cluster then deletes its pods.
func (c *Client) DeleteJob(name string) {
	c.Call(http.MethodDelete, c.jobs()+"/"+name+"?propagationPolicy=Background", "")
}

// Job holds the Job fields that tests read.
type Job struct {
	Metadata struct{ Name, UID string }
	Spec     struct {
		Suspend  bool
		Template json.RawMessage
	}
}

// Job returns the Job with the given name.
func (c *Client) Job(name string) Job {
	jobs := items[Job](c, c.jobs())
	return jobs[slices.IndexFunc(jobs, func(j Job) bool { return j.Metadata.Name == name })]
}

// CreatePodsOf creates pods as the Job controller would, which the fake server lacks. They are named JOB-SUFFIX.
func (c *Client) CreatePodsOf(job string, suffixes ...string) {
	j := c.Job(job)
	for _, suffix := range suffixes {
		c.Call(http.MethodPost, c.pods(), Manifest(string(j.Spec.Template), fmt.Sprintf(`{"metadata": {"name": "%s-%s",
			"ownerReferences": [{"apiVersion": "batch/v1", "kind": "Job", "name": %[1]q, "uid": %[3]q, "controller": true}]}}`, job, suffix, j.Metadata.UID)))
	}
}

// Events returns the Events about an object, as one line of "reason: message" for each.
func (c *Client) Events(name string) (lines string) {
	for _, e := range items[struct {
		InvolvedObject  struct{ Name string }
		Reason, Message string
	}](c, "/api/v1/namespaces/"+c.namespace()+"/events") {
		if e.InvolvedObject.Name == name {
			lines += e.Reason + ": " + e.Message + "\n"
		}
	}
	return lines
}

func items[T any](c *Client, path string) []T {
	var list struct{ Items []T }
	c.must(json.Unmarshal(c.Call(http.MethodGet, path, ""), &list))
	return list.Items
}

// Patch applies a JSON merge patch.
func (c *Client) Patch(name, patch string) { c.Call(http.MethodPatch, c.pods()+"/"+name, patch) }

// TryPatch is like Patch, but returns a rejection instead of failing the test.
func (c *Client) TryPatch(name, patch string) error {
	body, err := c.send(http.MethodPatch, c.pods()+"/"+name, patch)
	if err != nil {
		return err
	}
	return body.Close()
}

// Finish sets the phase of a pod.
func (c *Client) Finish(name, phase string) {
	c.Patch(name+"/status", fmt.Sprintf(`{"status": {"phase": %q}}`, phase))
}

// Delete deletes a pod immediately.
func (c *Client) Delete(name string) { c.Call(http.MethodDelete, c.pods()+"/"+name, "") }

// List returns all pods, sorted by name.
func (c *Client) List() []Pod { return items[Pod](c, c.pods()) }

// Watch returns a channel that receives a pod each time it changes. A deleted pod has the phase "Deleted". The
// channel buffers the given number of changes.
func (c *Client) Watch(backlog int) <-chan Pod {
	body, err := c.send(http.MethodGet, c.pods()+"?watch=true&resourceVersion=0", "")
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
