//go:build linux

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// startLargeSite starts one node with 300 features, all of which have been in use for a year.
func startLargeSite(t *testing.T) *realisticSite {
	s := startEmptySite(t, withNodes(1))
	all := realisticLicense{id: "acme-all", vendor: "acme", ageInDays: 400}
	var workloads []simulated.Workload
	for i := range 300 {
		name := fmt.Sprint("feature_", i)
		all.entries = append(all.entries, realisticEntry{name: name, version: "1.0", count: 20})
		workloads = append(workloads, simulated.Workload{Feature: name, Length: 24 * time.Hour, Rate: simulated.OfficeHours(0.3, s.zone),
			Clients: []lease.Principal{realisticPrincipal(realisticUsers[i%len(realisticUsers)])}})
	}
	s.loadHistory(t, s.installLicenses(t, []realisticLicense{all}), "", func(time.Time) []simulated.Workload { return workloads })
	return s
}

// A colleague reads like the dashboard in a browser, on one connection.
type colleague struct {
	t      *testing.T
	client *http.Client
	url    string
}

func (s *testCluster) newColleague(t *testing.T) colleague {
	transport := &http.Transport{TLSClientConfig: s.tlsConfig(), ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}}
	t.Cleanup(transport.CloseIdleConnections)
	token := s.newToken(t, "--role", "manager", "--tenant", "default")
	return colleague{t, &http.Client{Transport: bearerTransport{token, transport}}, s.url(s.leader(t))}
}

// begin returns a function that reads the response. Until that is called, the node has to keep all but its first 64 KiB.
func (c colleague) begin(path string) (finish func() (bytes int64)) {
	for retries := 10; ; retries-- {
		response, err := c.client.Get(c.url + path)
		if err != nil {
			c.t.Error(err)
			return func() int64 { return 0 }
		}
		finish = func() int64 {
			defer response.Body.Close()
			bytes, err := io.Copy(io.Discard, response.Body)
			if err != nil || response.StatusCode != http.StatusOK {
				c.t.Errorf("GET %s: %s (%v)", path, response.Status, err)
			}
			return bytes
		}
		if response.StatusCode != http.StatusTooManyRequests || retries == 0 {
			return finish
		}
		response.Body.Close()
		elapse(c.t, time.Second)
	}
}

func TestSlowDownloadOfALargeReportRefusesNoColleague(t *testing.T) {
	skipIfShort(t)
	s := startLargeSite(t)
	since := func(days int) string { return "from=" + time.Now().UTC().AddDate(0, 0, -days).Format(time.RFC3339) }
	chart := "/v1/usage/concurrency?step_ms=14400000&" + since(28)
	pages := []string{chart, "/v1/usage/sums?by=feature&" + since(28), "/v1/usage/heatmap?" + since(28), "/v1/usage/renewal?" + since(365),
		"/v1/status", "/v1/licenses", "/v1/leases"}
	var people []colleague
	for range 5 {
		people = append(people, s.newColleague(t))
	}
	program := s.dial(t, s.newToken(t, "--role", "client", "--tenant", "default"))

	finishSlowly := people[0].begin(chart)
	var everybody sync.WaitGroup
	for _, person := range people[1:] {
		for _, path := range pages {
			everybody.Go(func() { person.begin(path)() })
		}
	}
	everybody.Go(func() {
		code, stdout, stderr := s.cli(t, "usage", "--since", "8760h", "--by", "feature", "-o", "csv")
		if rows := strings.Count(stdout, "feature_"); rows < 290 {
			t.Errorf("the export has %d rows, and exit code %d: %s", rows, code, stderr)
		}
	})
	for i := range 10 { // programs do not repeat their requests here
		feature := fmt.Sprint("feature_", i)
		s.mustCheckoutAs(t, feature, "ann")()
		if _, err := pb.NewSeatsClient(program.Client).Preview(t.Context(), &pb.PreviewRequest{Feature: feature, User: "ann"}); err != nil {
			t.Errorf("a preview: %v", err)
		}
		if err := fetchAll(people[0].client, people[0].url+"/v1/status"); err != nil {
			t.Error(err)
		}
	}
	everybody.Wait()

	if bytes := finishSlowly(); bytes < 8e6 {
		t.Errorf("the chart has only %d bytes", bytes)
	}
}
