package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

const (
	// hookTimeout limits one delivery attempt, because a slow delivery delays all other notifications.
	hookTimeout = 20 * time.Second
	// maxStderrBytes is how much of a failed command's stderr is included in the error.
	maxStderrBytes = 300
)

// Notice is the JSON payload of a notification. Chat services display a field named "text" without further setup.
type Notice struct {
	ID      string    `json:"id"`
	Cluster string    `json:"cluster"`
	Kind    string    `json:"kind"`
	Subject string    `json:"subject"`
	Text    string    `json:"text"`
	Time    time.Time `json:"time"`
}

// Deliver makes one attempt to send a notification to the webhook or command. Error messages omit the URL's path and
// the command's arguments, because those may be secret.
func Deliver(ctx context.Context, hook config.Notify, n Notice) error {
	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()
	body, err := json.Marshal(n)
	if err != nil {
		return err
	}
	body = append(body, '\n')
	if hook.URL != "" {
		err = post(ctx, hook.URL, n, body)
	} else {
		err = runCommand(ctx, hook.Command, n, body)
	}
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("the notification webhook or command timed out after %v", hookTimeout)
	}
	return err
}

func post(ctx context.Context, to string, n Notice, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(body))
	if err != nil {
		return errors.New("notify.url is not a valid URL")
	}
	req.Close = true
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Idempotency-Key", n.ID)
	// Do not follow redirects. A redirect would turn the POST into a GET, and a login page would look like success.
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil {
		if withURL := (*url.Error)(nil); errors.As(err, &withURL) {
			err = withURL.Err
		}
		return fmt.Errorf("notify.url: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("notify.url returned %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return nil
}

func runCommand(ctx context.Context, line []string, n Notice, body []byte) error {
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, "SEATKEEPER_") }) // these variables may hold the node's secrets
	cmd.Env = append(cmd.Env, "SEATKEEPER_NOTICE_ID="+n.ID, "SEATKEEPER_NOTICE_KIND="+n.Kind, "SEATKEEPER_NOTICE_TEXT="+n.Text)
	stderr := child.Head{Limit: maxStderrBytes}
	cmd.Stdin, cmd.Stderr = bytes.NewReader(body), &stderr
	cmd.WaitDelay = time.Second // a subprocess, for example of a mail program, may keep the pipe open
	child.CancelWithChildren(cmd)
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return errors.New(strings.Join(strings.Fields(fmt.Sprintf("notify.command: %v %s", err, stderr.Data)), " "))
	}
	return nil
}
