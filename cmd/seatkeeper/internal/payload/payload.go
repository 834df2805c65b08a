// Package payload renders the JSON body of a notification from a user's template.
//
// A template has the syntax of text/template. The output of every action is escaped for use inside a JSON string, so a
// user or host name cannot change the structure of the body.
package payload

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"text/template"
	"text/template/parse"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// These are the values of Fields.Status.
const (
	Firing   = "firing"
	Resolved = "resolved"
)

const (
	// maxTemplate limits the size of a template file, and of the body that it produces.
	maxTemplate = 64 << 10
	// expiryMargin keeps an alert active at the receiver during a failover or a few failed deliveries.
	expiryMargin = 15 * time.Minute
	escapeFunc   = "escapeJSON"
)

// Fields are the values that a template can use. Users' templates refer to them by name, so never rename one.
type Fields struct {
	ID, ProblemID, Cluster, Kind, Subject, Text, Status string
	Severity, Tenant, Advice, Page                      string
	Time, Started                                       time.Time
}

// data adds the values that depend on the settings.
type data struct {
	Fields
	repeat time.Duration
}

// Expires returns the time until which a receiver should treat the problem as active. A new leader may skip one
// repetition, so the time covers two intervals.
func (d data) Expires() (time.Time, error) {
	switch {
	case d.repeat == 0:
		return time.Time{}, errors.New("the alert would expire while the problem lasts; set notify.repeat, for example to 1m")
	case d.Status == Resolved:
		return d.Time, nil
	}
	return time.Now().Add(2*d.repeat + expiryMargin), nil
}

// Check verifies that a template file produces valid JSON for both a problem and its resolution.
func Check(file string, repeat time.Duration) error {
	const text = `sample "text"`
	for _, status := range []string{Firing, Resolved} {
		id := strings.Repeat("f", 32)
		sample := Fields{ID: id, ProblemID: id, Cluster: text, Kind: "test", Subject: text, Text: text, Status: status,
			Severity: "warning", Tenant: text, Advice: text, Page: text, Time: time.Now(), Started: time.Now()}
		if _, err := Render(file, sample, repeat); err != nil {
			return err
		}
	}
	return nil
}

// Render reads a template file and returns the body for one notification.
func Render(file string, f Fields, repeat time.Duration) ([]byte, error) {
	saved, err := fileio.ReadLimited(file, maxTemplate)
	if err != nil {
		return nil, fmt.Errorf("%s: %s", file, files.Message(err))
	}
	text := plaintext.LineFeeds(plaintext.Unicode(saved))
	t, err := template.New(filepath.Base(file)).Funcs(template.FuncMap{
		escapeFunc: escape,
		"replace":  func(old, with, s string) string { return strings.ReplaceAll(s, old, with) },
	}).Parse(text)
	if err != nil {
		return nil, err
	}
	for _, defined := range t.Templates() {
		if plaintext.Unreadable(defined.Root.String()) >= 0 { // the tree has no comments
			return nil, fmt.Errorf("%s: %w", file, plaintext.Check(text))
		}
		escapeActions(defined.Root)
	}
	var body boundedBuffer
	if err := t.Execute(&body, data{f, repeat}); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(body, new(json.RawMessage)); err != nil {
		return nil, fmt.Errorf(`the output of %s is not valid JSON (%w); put each field inside quotes, as in "{{.Text}}"`, file, err)
	}
	return body, nil
}

// escapeActions appends the escape function to each action that prints a value.
func escapeActions(list *parse.ListNode) {
	if list == nil {
		return
	}
	for _, node := range list.Nodes {
		var branch parse.BranchNode
		switch n := node.(type) {
		case *parse.ActionNode:
			if len(n.Pipe.Decl) == 0 {
				n.Pipe.Cmds = append(n.Pipe.Cmds, &parse.CommandNode{NodeType: parse.NodeCommand, Args: []parse.Node{parse.NewIdentifier(escapeFunc)}})
			}
		case *parse.IfNode:
			branch = n.BranchNode
		case *parse.RangeNode:
			branch = n.BranchNode
		case *parse.WithNode:
			branch = n.BranchNode
		}
		escapeActions(branch.List)
		escapeActions(branch.ElseList)
	}
}

// escape formats a value as the content of a JSON string.
func escape(value any) string {
	if t, ok := value.(time.Time); ok {
		return t.UTC().Format(time.RFC3339)
	}
	quoted, _ := json.Marshal(fmt.Sprint(value)) // encoding a string cannot fail
	return string(quoted[1 : len(quoted)-1])
}

type boundedBuffer []byte

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if len(*b)+len(p) > maxTemplate {
		return 0, fmt.Errorf("the output is larger than %d KiB", maxTemplate>>10)
	}
	*b = append(*b, p...)
	return len(p), nil
}
