//go:build linux

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/notify"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/console"
	"github.com/seatkeeper/seatkeeper/rpc/diagnosis"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// troubledNode is a real node that also reports the troubles of members that do not exist.
type troubledNode struct {
	*cluster.Node
	t *testing.T

	mu           sync.Mutex
	raised       []lease.Alarm
	certificates []cluster.CertificateEnd
	lost         []cluster.ServerHealth
	backups      *pb.BackupStatus
	moreVoters   int
	leaderless   bool
	oldToken     *access.Token
	shares       []history.Share
}

func (n *troubledNode) Shares(string) []history.Share {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.shares
}

func (n *troubledNode) Access() (*access.Table, lease.Date) {
	n.mu.Lock()
	defer n.mu.Unlock()
	table, today := n.Node.Access()
	if n.oldToken != nil {
		table, _ = access.Load(append(table.List(), *n.oldToken)) // without the token, its alarm is missing
	}
	return table, today
}

func (n *troubledNode) Raised() []lease.Alarm {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.raised)
}

func (n *troubledNode) CertificateEnds() []cluster.CertificateEnd {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.certificates)
}

func (n *troubledNode) WantedVoters() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return 1 + n.moreVoters
}

func (n *troubledNode) Leader() (fsm.Epoch, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	epoch, _ := n.Node.Leader()
	return epoch, !n.leaderless
}

func (n *troubledNode) Autopilot() (cluster.Autopilot, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	self := cluster.ServerHealth{Peer: cluster.Peer{ID: n.ID()}, Healthy: true, StableSince: time.Now().Add(-24 * time.Hour)}
	return cluster.Autopilot{Servers: append([]cluster.ServerHealth{self}, n.lost...)}, nil
}

func (n *troubledNode) backupStatus() *pb.BackupStatus {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.backups
}

func (n *troubledNode) apply(c lease.Command) {
	n.t.Helper()
	applied, err := n.Propose(n.t.Context(), c)
	if err != nil || applied.Reply.Refusal != nil {
		n.t.Fatalf("%T: %v, %v", c, err, applied.Reply)
	}
}

func (n *troubledNode) createToken(token access.Token, first bool) (secret string) {
	secret = auth.Mint(&token)
	n.apply(fsm.CreateToken{Token: token, First: first})
	return secret
}

// install adds a license for one seat of a feature, and checks out the given number of seats.
func (n *troubledNode) install(line lease.Entitlement, used int) {
	line.Version, line.Count, line.Serial, line.Profile = "1", 1, line.Feature, lease.DefaultProfile
	n.apply(lease.InstallLicense{License: lease.License{ID: line.Feature, Vendor: "acme", Tenant: "default", Entitlements: []lease.Entitlement{line}}})
	if line.Overdraft > 0 {
		n.apply(lease.ApplyPolicy{Policy: lease.Policy{Tenant: "default", Rules: []lease.Rule{{Kind: lease.RuleMaxOverdraft, Feature: line.Feature, Seats: line.Overdraft}}}})
	}
	for i := range used {
		n.apply(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{line.Feature[0], byte(i)}, Digest: lease.SecretDigest{1}, Incarnation: 1},
			Principal: lease.Principal{User: fmt.Sprint("user", i), Host: "ws"}, Items: []lease.Item{{Feature: line.Feature, Count: 1}}})
	}
}

// An alarmCase causes one kind of alarm, whose text then contains the given words. It either sets a field of the
// troubled node, or changes the replicated state.
type alarmCase struct {
	words  string
	setter func(*troubledNode)
	cause  func(*troubledNode)
}

func dateIn(d time.Duration) lease.Date { return lease.DateOf(time.Now().Add(d)) }

// detectedFault returns the case of a fault that the ledger or a node detects. Their own tests cause these faults.
func detectedFault(kind string) alarmCase {
	words := "the fault <" + kind + "> was detected"
	return alarmCase{words: words, setter: func(n *troubledNode) { n.raised = append(n.raised, lease.Alarm{Kind: kind, Text: words}) }}
}

func alarmCases() map[string]alarmCase {
	const day = 24 * time.Hour
	certificate := func(use string, left time.Duration) func(*troubledNode) {
		return func(n *troubledNode) {
			n.certificates = append(n.certificates, cluster.CertificateEnd{Node: "n2", Use: use, End: time.Now().Add(left)})
		}
	}
	cases := map[string]alarmCase{
		alarms.NoLeader:     {words: "cannot find a leader", setter: func(n *troubledNode) { n.leaderless = true }},
		alarms.HistoryShare: {words: "of its share of the usage history", setter: func(n *troubledNode) { n.shares = []history.Share{{Tenant: "default", Used: 0.9}} }},
		alarms.NodeLost:     {words: "node n3 is unreachable", setter: func(n *troubledNode) { n.lost = []cluster.ServerHealth{{Peer: cluster.Peer{ID: "n3"}}} }},
		alarms.BackupOverdue: {words: "the newest backup is 5h0m0s old", setter: func(n *troubledNode) {
			n.backups = &pb.BackupStatus{Dir: "/b", EveryMs: 3_600_000, NewestAgeMs: new(uint64(5 * 3_600_000))}
		}},
		alarms.VotersMissing:      {words: "only 1 of 3 voters", setter: func(n *troubledNode) { n.moreVoters = 2 }},
		alarms.CertificateEnds:    {words: "(tls.api_cert) expires within 2 days", setter: certificate("api", 2*day)},
		alarms.CertificateExpired: {words: "(tls.cert) expired on", setter: certificate("node", -day)},
		alarms.TokenEnds: {words: "an access token expires within a day", cause: func(n *troubledNode) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.oldToken = &access.Token{ID: "0123456789abcdef", Digest: access.Digest{1}, Role: access.Client, Created: dateIn(-90 * day), Expires: dateIn(12 * time.Hour)}
		}},
		alarms.LicenseEnds:    {words: "1 of 1 seats of ending 1", cause: func(n *troubledNode) { n.install(lease.Entitlement{Feature: "ending", Expiry: dateIn(10 * day)}, 0) }},
		alarms.LicenseExpired: {words: "1 of 1 seats of expired 1", cause: func(n *troubledNode) { n.install(lease.Entitlement{Feature: "expired", Expiry: dateIn(-day)}, 0) }},
		alarms.PoolFull:       {words: "full 1 of tenant default has no free seat", cause: func(n *troubledNode) { n.install(lease.Entitlement{Feature: "full"}, 1) }},
		alarms.Overdraft:      {words: "uses its overdraft", cause: func(n *troubledNode) { n.install(lease.Entitlement{Feature: "overdrawn", Overdraft: 2}, 2) }},
		alarms.TableFilling: {words: "products, and has room for", cause: func(n *troubledNode) {
			changes := make([]lease.ProductChange, lease.MaxAllProducts/8)
			for i := range changes {
				changes[i] = lease.ProductChange{Vendor: "v", Name: fmt.Sprint(i), Features: []string{fmt.Sprint(i)}}
			}
			for i := range 7 {
				n.apply(lease.SetProducts{Tenant: fmt.Sprint("buyer", i), Changes: changes})
			}
		}},
		alarms.NamesMissing: {words: "until the policy names their users", cause: func(n *troubledNode) {
			n.install(lease.Entitlement{Feature: "named", Terms: lease.Terms{NamedUsers: true}, Share: lease.ShareRule{By: lease.MaskUser, MaxSessions: 2, Total: 2}}, 0)
		}},
		alarms.RenewalDue: {words: "are due for renewal", cause: func(n *troubledNode) {
			renewal := lease.DateOf(time.Now().Add(11 * day).Truncate(day))
			n.apply(lease.SetProducts{Tenant: "default", Changes: []lease.ProductChange{{Vendor: "acme", Name: "Studio", Features: []string{"full"}, Renewal: renewal}}})
		}},
	}
	for kind := range strings.FieldsSeq(`audit backup booking_unused bootstrap calendar certificate clock config data_dir disk disk_filling fence_lifted grace held_back
		history history_space join ledger mirror mtu name no_forwarding notify over_use overwritten reclaimed rehearsal restored retired revoked settings
		slow_api slow_disk soft_limit trusted_keys unreachable version`) {
		cases[kind] = detectedFault(kind)
	}
	return cases
}

// alarmSurfaces serves a troubled node's API and sends its notifications.
type alarmSurfaces struct {
	node     *troubledNode
	url      string
	env      map[string]string
	metrics  *prometheus.Registry
	notified atomic.Pointer[string] // the bodies of all notifications
}

func startAlarmSurfaces(t *testing.T) *alarmSurfaces {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	node, err := cluster.Start(cluster.Config{Name: "n1", DataDir: t.TempDir(), RaftAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
		APIAddress: listener.Addr().String(), BootstrapExpect: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Shutdown(context.Background()) })
	eventually(t, "the node to lead", func() error {
		if !node.Leading() {
			return errors.New("the node is not the leader")
		}
		return nil
	})
	s := &alarmSurfaces{node: &troubledNode{Node: node, t: t}, metrics: prometheus.NewRegistry()}
	api, err := rpc.New(rpc.Config{Node: s.node, Registerer: s.metrics, Gatherer: s.metrics, Diagnosis: diagnosis.Process{Backups: s.node.backupStatus}})
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = api.Serve(listener) }()
	t.Cleanup(func() { _ = api.Shutdown(t.Context()) })
	s.url = "http://" + listener.Addr().String()
	s.env = map[string]string{"SEATKEEPER_ADDR": listener.Addr().String(), "SEATKEEPER_TOKEN": s.node.createToken(access.Token{Role: access.Admin}, true)}

	s.notified.Store(new(""))
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var notice notify.Notice
		_ = json.NewDecoder(r.Body).Decode(&notice) // a notification that cannot be read counts as missing
		s.notified.Store(new(*s.notified.Load() + notice.Kind + ": " + notice.Text + "\n"))
	}))
	t.Cleanup(hook.Close)
	notifier := notify.New(s.node, s.node.backupStatus, "test", func() *config.Config { return &config.Config{Notify: config.Notify{URL: hook.URL, TenantAlarms: true}} }, hclog.NewNullLogger())
	notifier.Delay = func(string) time.Duration { return 0 }
	go notifier.Run(t.Context())
	return s
}

// exported reports whether the metric has a series for a kind of alarm.
func (s *alarmSurfaces) exported(t *testing.T, metric, kind string) bool {
	families, err := s.metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				if f.GetName() == metric && l.GetName() == "kind" && l.GetValue() == kind {
					return true
				}
			}
		}
	}
	return false
}

// expect causes the given kinds of alarms together, and looks for each of them on every surface.
func (s *alarmSurfaces) expect(t *testing.T, p *page, kinds []string) {
	cases := alarmCases()
	for _, kind := range kinds {
		switch c := cases[kind]; {
		case c.setter != nil:
			s.node.mu.Lock()
			c.setter(s.node)
			s.node.mu.Unlock()
		case c.cause != nil:
			c.cause(s.node)
		default:
			t.Fatalf("no case causes the alarm %s", kind)
		}
	}
	_, status, _ := clitest.Run(t, s.env, "status")
	_, report := clitest.RunDoctor(t, s.env)
	for _, kind := range kinds {
		words := cases[kind].words
		if strings.Count(status, words) != 1 {
			t.Errorf("%s: status must show %q once:\n%s", kind, words, status)
		}
		found := slices.DeleteFunc(slices.Clone(report.Findings), func(x doctor.Finding) bool { return !strings.Contains(x.What, words) })
		if len(found) != 1 || found[0].Level == doctor.LevelOK || found[0].Alarm != kind || !strings.Contains(found[0].Do, "(see docs/") {
			t.Errorf("%s: doctor reports %+v", kind, found)
		}
		if !s.exported(t, "seatkeeper_alarms_active", kind) {
			t.Errorf("%s: the kind is missing from the metrics", kind)
		}
		words = strings.TrimPrefix(words, "full 1 of tenant default") // the dashboard names the pool in a link
		p.waitFor("the dashboard to show "+kind, fmt.Sprintf(`[...document.querySelectorAll('.findings li')].filter((e) => e.textContent.toLowerCase().includes(%q)).length === 1`, strings.ToLower(words)))
	}
	eventually(t, "one notification for each alarm", func() (missing error) {
		for _, kind := range kinds {
			want := 1
			if kind == cluster.FaultNotify { // it could not arrive while deliveries fail
				want = 0
			}
			if got := strings.Count(*s.notified.Load(), cases[kind].words); got != want {
				missing = errors.Join(missing, fmt.Errorf("%s was sent %d times", kind, got))
			}
		}
		return missing
	})
}

func TestEveryKindOfAlarmAppearsOnEverySurface(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startAlarmSurfaces(t)
	defer p.leave()
	p.do(chromedp.Navigate(s.url + console.Path))
	p.signIn(s.env["SEATKEEPER_TOKEN"], "admin")

	// Each of these kinds hides other alarms, so they come last.
	last := []string{cluster.AlarmRehearsal, alarms.NoLeader, cluster.FaultRetired}
	var first []string
	for _, k := range alarms.Kinds {
		if !slices.Contains(last, k.Name) {
			first = append(first, k.Name)
		}
	}
	s.expect(t, p, first)
	for _, kind := range last {
		s.expect(t, p, []string{kind})
	}
}

// The leader cannot see another node's certificate or audit log, so that node has to tell it.
func TestProblemsOfAFollowerReachTheLeader(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t)
	leader := s.waitForVoters(t)
	follower := s.follower(t)
	hourly := s.envWithToken(s.newToken(t, "--role", "client", "--expires-in", "1h"))
	s.mustSucceed(t, "token", "create", "--role", "join", "--expires-in", "24h")
	s.mustSucceed(t, "token", "create", "--role", "client", "--user", "ann", "--expires-in", "720h")
	eventually(t, "a healthy cluster to have no alarm", func() error {
		if active := s.status(t).ActiveAlarms; len(active) > 0 {
			return fmt.Errorf("%v", active)
		}
		return nil
	})
	if _, report, _ := run(t, hourly, "doctor", "-q"); strings.Contains(report, "token/dates") {
		t.Errorf("doctor warns about an access token that was issued for an hour:\n%s", report)
	}

	issued := time.Now().Add(-28 * 24 * time.Hour)
	caPEM, caKey, err := certs.MintCA("api.example.com", 365*24*time.Hour, issued)
	if err != nil {
		t.Fatal(err)
	}
	ca, key, err := certs.ReadCA(writeTempFile(t, "ca.pem", string(caPEM)), writeTempFile(t, "ca-key.pem", string(caKey)))
	if err != nil {
		t.Fatal(err)
	}
	certPEM, keyPEM, err := certs.MintCert(ca, key, certs.Kind{Name: "api", Hosts: []string{"api.example.com"}}, 30*24*time.Hour, issued)
	if err != nil {
		t.Fatal(err)
	}
	audit := writeTempFile(t, "audit.jsonl", "")
	follower.Kill()
	s.adaptConfig(t, follower, func(c *config.Config) {
		c.TLS.APICert, c.TLS.APIKey = writeTempFile(t, "api.pem", string(certPEM)), writeTempFile(t, "api-key.pem", string(keyPEM))
		c.Audit.File = audit
	})
	startNode(t, follower)
	statusOf := func(env map[string]string) string {
		_, stdout, _ := run(t, env, "status")
		return stdout
	}
	waitForAlarm := func(words string) {
		eventually(t, words, func() error {
			if status := statusOf(s.adminEnv(leader)); !strings.Contains(status, words) {
				return errors.New(status)
			}
			return nil
		})
	}
	waitForAlarm("(tls.api_cert) expires within 2 days")
	if err := os.Remove(audit); err != nil {
		t.Fatal(err)
	}
	waitForAlarm("it is not writing its audit log")
}

func TestAlarmAboutAnAccessTokenReachesTheRightReaders(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startAlarmSurfaces(t)
	old := access.Token{Role: access.Client, Tenant: "lab", User: "ann", Created: dateIn(-90 * 24 * time.Hour), Expires: dateIn(72 * time.Hour)}
	ann := auth.Mint(&old)
	s.node.mu.Lock()
	s.node.oldToken = &old
	s.node.mu.Unlock()
	for name, reader := range map[string]struct {
		token string
		want  bool
	}{
		"its user":               {ann, true},
		"its tenant's viewer":    {s.node.createToken(access.Token{Role: access.Viewer, Tenant: "lab"}, false), true},
		"a colleague":            {s.node.createToken(access.Token{Role: access.Client, Tenant: "lab"}, false), false},
		"another tenant's admin": {s.node.createToken(access.Token{Role: access.Admin, Tenant: "shop"}, false), false},
	} {
		_, status, _ := clitest.Run(t, map[string]string{"SEATKEEPER_ADDR": s.env["SEATKEEPER_ADDR"], "SEATKEEPER_TOKEN": reader.token}, "status")
		if strings.Contains(status, "an access token of tenant lab expires") != reader.want || !strings.Contains(status, "leader") {
			t.Errorf("%s must see the alarm: %v\n%s", name, reader.want, status)
		}
	}
}
