package mirror

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/text/encoding"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/mirror/report"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// syncInterval is how often the active process shows that it is alive, and how often a standby checks for that.
	syncInterval = lease.MirrorTakeover / 3
	// stopTimeout limits the last update during shutdown. Process supervisors typically kill a process that takes ten
	// seconds to stop.
	stopTimeout = 5 * time.Second
	// clusterProblem is the key of the alarm about an update that the cluster has refused.
	clusterProblem = "cluster"
)

// errEmptyList applies only without mirror.features, because a list need not mention a configured feature that is unused.
var errEmptyList = errors.New("the list is empty: check that the license server is up, and that the command prints `total FEATURE COUNT` for each feature")

// settings configures one process of a mirror.
type settings struct {
	client *client.Client
	logger *slog.Logger
	name   string
	// read fetches a report from the third-party server.
	read     func(context.Context) ([]byte, error)
	format   report.Format
	codePage encoding.Encoding
	// every is the interval between reports. If the last report is older than stale, no new seats are granted.
	every, stale time.Duration
	anyHost      bool
	selection
	// whileActive, if set, runs for as long as the process is active. It can raise an alarm, and clear it with an empty text.
	whileActive func(ctx context.Context, alarm func(key, text string))
}

// process is one of the processes that mirror a third-party license server. It stores nothing locally.
type process struct {
	settings
	api        pb.MirrorsClient
	tenant, id string

	// deactivate is nil unless the process is active.
	deactivate func()
	// claim is 0 if the process must claim its role before the next update, because it does not know what the cluster
	// has stored.
	claim, revision uint64
	stored          storedPools
	wantReport      bool
	unsent          *observation
	// warned has the warnings of the previous report. They are not alarms, because an operator cannot clear them.
	warned []string

	mu       sync.Mutex
	problems map[string]string
}

// observation is the result of one attempt to get a report.
type observation struct {
	*report.Report
	begun time.Time
	err   error
}

func newProcess(s settings) *process {
	return &process{settings: s, api: pb.NewMirrorsClient(s.client), tenant: cmp.Or(s.client.Tenant(), lease.DefaultTenant), id: rand.Text(), problems: map[string]string{}}
}

// run keeps the pools in sync until ctx is done or the cluster rejects the access token.
func (p *process) run(ctx context.Context) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer p.standBy()
	syncs, polls := time.NewTicker(syncInterval), time.NewTicker(p.every)
	defer syncs.Stop()
	defer polls.Stop()
	observed := make(chan *observation, 1)
	due, reading := true, false
	err := p.sync(ctx)
	for {
		if reason := client.ReasonOf(err); reason == client.Unauthenticated || reason == lease.Forbidden {
			return err
		} else if err != nil && ctx.Err() == nil {
			p.logger.Warn("failed to sync mirrored seats to the cluster", "error", err)
		}
		if due && !reading && p.wantReport {
			due, reading = false, true
			reader.Go(func() { observed <- p.observe(ctx) })
		}
		select {
		case <-ctx.Done():
			p.resign(ctx)
			return nil
		case <-polls.C:
			due, err = true, nil
		case <-syncs.C:
			err = p.sync(ctx)
		case o := <-observed:
			reading = false
			if ctx.Err() == nil {
				p.noteReport(o)
				err = p.sync(ctx)
			}
		}
	}
}

func (p *process) observe(ctx context.Context) *observation {
	o := &observation{begun: time.Now()}
	ctx, cancel := context.WithTimeout(ctx, p.stale/2)
	defer cancel()
	data, err := p.read(ctx)
	o.err = err
	if err == nil {
		o.Report, o.err = report.Parse(p.format, data, p.codePage, time.Now())
	}
	if o.err == nil && len(o.Pools) == 0 && len(p.features) == 0 {
		o.err = errEmptyList
	}
	return o
}

func (p *process) noteReport(o *observation) {
	if o.err != nil {
		p.setProblem(lease.ReportProblem, o.err.Error())
		return
	}
	for _, text := range o.Warnings {
		if !slices.Contains(p.warned, text) {
			p.logger.Warn(text)
		}
	}
	p.warned = o.Warnings
	var down []string
	for _, f := range o.Failures {
		down = append(down, strings.TrimPrefix(f.Server+": "+f.Text, ": "))
	}
	text := ""
	if len(down) > 0 {
		text = "the report says that a server or vendor daemon is down: " + strings.Join(down, "; ")
	}
	p.setProblem("down", text)
	p.setProblem(lease.ReportProblem, "")
	p.unsent = o
}

// setProblem raises an alarm with the next update, or clears it if the text is empty.
func (p *process) setProblem(key, text string) {
	text = cli.Printable(cli.OneLine(text))
	text = strings.ToValidUTF8(text[:min(len(text), lease.MaxProblemText)], "")
	p.mu.Lock()
	defer p.mu.Unlock()
	switch old := p.problems[key]; {
	case text == old:
	case text == "":
		p.logger.Info("resolved", "problem", old)
		delete(p.problems, key)
	default:
		p.logger.Warn("problem", "text", text)
		p.problems[key] = text
	}
}

func (p *process) currentProblems() map[string]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	keys, problems := slices.Sorted(maps.Keys(p.problems)), map[string]string{}
	for _, key := range keys[:min(len(keys), lease.MaxMirrorProblems)] {
		problems[key] = p.problems[key]
	}
	return problems
}

// sync sends the latest report, or only a sign of life, unless this process is a standby.
func (p *process) sync(ctx context.Context) error {
	if p.unsent != nil && time.Since(p.unsent.begun) >= p.stale {
		p.unsent = nil
	}
	if p.claim == 0 {
		if err := p.elect(ctx); err != nil || p.claim == 0 {
			return err
		}
	}
	err := p.send(ctx)
	switch client.ReasonOf(err) {
	case lease.Invalid: // nothing has changed, and sending the same report again would not help
		p.unsent = nil
		p.setProblem(clusterProblem, "the cluster refuses the report: "+err.Error())
	case lease.Fenced: // another process has taken over, or the cluster was restored
		p.claim = 0
		return p.elect(ctx)
	default:
		if err != nil {
			p.claim = 0
		}
	}
	return err
}

// elect claims the mirror if no other process is active, or if the active one gets no reports but this one does. A new
// claim fences every earlier update whose outcome is unknown, so the stored pools can then be read and trusted.
func (p *process) elect(ctx context.Context) error {
	if p.deactivate == nil {
		list, err := p.api.MirrorList(ctx, &pb.MirrorListRequest{Tenant: p.tenant})
		if err != nil {
			return err
		}
		for _, m := range list.Mirrors {
			if m.Name == p.name && m.Running && (!m.Overdue || p.unsent == nil) {
				p.wantReport, p.unsent = m.Overdue, nil
				return nil
			}
		}
	}
	granted, err := p.api.MirrorClaim(ctx, &pb.MirrorClaimRequest{Tenant: p.tenant, Name: p.name, Process: p.id,
		StaleAfterMs: uint32(p.stale.Milliseconds()), AnyHost: p.anyHost, HasReport: p.unsent != nil})
	if client.ReasonOf(err) == lease.Fenced {
		if p.deactivate != nil {
			p.logger.Info("standing by: another process is active")
		}
		p.standBy()
		return nil
	} else if err != nil {
		return err
	}
	p.activate(ctx)
	if p.stored, err = loadPools(ctx, p.api, p.tenant, p.name); err == nil {
		p.claim, p.revision = granted.Claim, 0
	}
	return err
}

func (p *process) activate(ctx context.Context) {
	if p.deactivate != nil {
		return
	}
	p.logger.Info("this process is now active")
	var tasks sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	p.wantReport, p.deactivate = true, func() { cancel(); tasks.Wait() }
	if p.whileActive != nil {
		tasks.Go(func() { p.whileActive(ctx, p.setProblem) })
	}
}

func (p *process) standBy() {
	if p.deactivate != nil {
		p.deactivate()
	}
	p.deactivate = nil
	p.wantReport = false
	p.unsent = nil
	p.stored = nil
}

// send brings the cluster up to date with the unsent report, if there is one.
func (p *process) send(ctx context.Context) error {
	o, changes := p.unsent, p.placeholders(p.stored)
	if o != nil {
		licensed, err := p.licensedSeats(ctx)
		if err != nil {
			return err
		}
		changes = p.differences(p.stored, o.Pools, licensed)
	}
	batches := batchesOf(changes)
	for i, batch := range batches {
		update := &pb.MirrorUpdateRequest{Pools: batch}
		if o != nil && i == len(batches)-1 {
			update.Complete, update.ReportAgeMs = true, uint32(min(time.Since(o.begun), p.stale).Milliseconds())
		}
		if err := p.update(ctx, update); err != nil {
			return err
		}
		p.stored.apply(batch)
	}
	p.unsent = nil
	if o != nil {
		p.setProblem(clusterProblem, "")
	}
	return nil
}

// licensedSeats returns the seats of each feature that has an installed license, if the report is a list that may
// leave the totals to that license.
func (p *process) licensedSeats(ctx context.Context) (map[string]int, error) {
	if !p.useLicense || p.format != report.List {
		return nil, nil
	}
	status, err := p.client.Cluster().Status(ctx, &pb.StatusRequest{Tenant: p.tenant})
	seats := map[string]int{}
	for _, pool := range status.GetPools() {
		if pool.Vendor != lease.UnknownVendor {
			seats[pool.Feature] += int(pool.Total + pool.OverdraftAllowed)
		}
	}
	return seats, err
}

func (p *process) update(ctx context.Context, r *pb.MirrorUpdateRequest) error {
	r.Tenant = p.tenant
	r.Name = p.name
	r.Claim = p.claim
	r.Revision = p.revision
	r.Problems = p.currentProblems()
	_, err := p.api.MirrorUpdate(ctx, r)
	if err == nil {
		p.revision++
	}
	return err
}

// resign lets a standby take over immediately.
func (p *process) resign(ctx context.Context) {
	if p.claim != 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		_ = p.update(ctx, &pb.MirrorUpdateRequest{Resign: true}) // if this fails, the standby waits for lease.MirrorTakeover
	}
}
