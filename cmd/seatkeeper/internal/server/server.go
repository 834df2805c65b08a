package server

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/localnode"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/notify"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/hint"
	"github.com/seatkeeper/seatkeeper/rpc"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/diagnosis"
	apilistener "github.com/seatkeeper/seatkeeper/rpc/listener"
	"github.com/seatkeeper/seatkeeper/rpc/logbuffer"
)

func ServerCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "server --config FILE",
		Short: "Run a cluster node",
		Long: hint.ServerHelp + `
Changes to the keys that docs/reference/configuration.md marks as reloadable
take effect immediately. Other changes need a restart, and the node logs which
ones are pending.

At startup, the node waits until its data disk is mounted, its network addresses
are available, its DNS name resolves, and its certificate is valid according to
the system clock.`,
		Example:     `  seatkeeper server --config ` + hint.ConfigDir + `seatkeeper.yaml`,
		Annotations: cli.Traits(cli.LocalNode, cli.OwnSettings, cli.Service, cli.LongRunning),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, err := localnode.LoadServerConfig(a, nil)
			if err != nil {
				return err
			}
			return serve(cmd.Context(), a, l)
		},
	}
	cmd.Flags().Var(&cli.SettingFlag{Into: a.Flags, Key: "audit.file"}, "audit-log",
		"append every Raft entry that this node applies to this file (env SEATKEEPER_AUDIT_FILE)")
	cli.Clearable.Mark(cmd, "audit-log")
	return cmd
}

// serve starts a node with a validated config and runs it until it stops.
func serve(ctx context.Context, a *cli.App, l *config.Loaded) error {
	setTimerSlack()
	var serving atomic.Pointer[rpc.Server]
	go paceCollector(ctx, func() int {
		if api := serving.Load(); api != nil {
			return api.ReservedMemory()
		}
		return 0
	})
	stopped := make(chan os.Signal, 1)
	signal.Notify(stopped, cli.StopSignals...)
	defer signal.Stop(stopped)
	reloads, stopReloads := a.CatchReloads()
	defer stopReloads()
	signIn, err := l.OIDC.Settings()
	if err != nil {
		return cli.Exitf(cli.ExitConfig, "%w", err)
	}

	log := NewLogger(l.Log, a.Stderr)
	a.ReportDroppedLines(log.Error)
	logs := logbuffer.New(log.GetLevel())
	log.RegisterSink(logs)
	switch runtime.GOOS {
	case "linux":
	case "windows":
		log.Warn("the server is a preview on Windows: see docs/reference/platforms.md#windows for what is unproven")
	default:
		log.Warn("servers are not supported on this system: use this node for evaluation, not in production")
	}
	if err := l.Notify.Command.CheckShell(); err != nil {
		log.Warn("this node cannot send notifications", "error", err)
	}
	if !waitForHost(ctx, a, l, log, stopped) {
		return nil
	}
	if err := storage.CheckSpent(l.DataDir); err != nil { // reject an invalidated data directory before opening any port
		return startError(err)
	}
	registry, err := newRegistry()
	if err != nil {
		return err
	}
	keys, err := localnode.Certificates(l, log)
	if err != nil {
		return err
	}
	listener, err := listenAPI(l.API.Bind)
	if err != nil {
		return err
	}
	defer listener.Close()
	tracer, flushTraces := StartTracing(ctx, &l.Tracing, l.Name, log.Named("tracing"))
	defer flushTraces()
	fatal := make(chan string, 1)
	settings := localnode.ClusterConfig(l, log, registry, func(reason string) { fatal <- reason })
	if keys != nil {
		settings.RaftTLS = keys.Raft
		settings.CAs = func() []*x509.Certificate { return keys.Shown()["ca"] }
	}
	settings.Tracer = tracer
	node, err := cluster.Start(settings)
	if err != nil {
		return startError(err)
	}
	if err := storage.NoteMount(mountNote(a, l), l.DataDir); err != nil { // common in containers, which is harmless because volumes are mounted before startup
		log.Info("cannot record which disk holds the data directory; make sure that it is mounted before each start", "error", err)
	}
	var running atomic.Pointer[config.Loaded]
	running.Store(l)
	served := rpc.Config{
		Node: node, Version: cli.BuildVersion(), TrustedKeys: l.TrustedKeys,
		Limits: inFlight(&l.Limits), Connections: connectionLimit(l.Limits.Connections, log), Waiters: l.Limits.Waiting,
		Pipelines:      cmp.Or(l.Limits.Pipelines, defaultPipelines(usableMemory())),
		StatusWait:     max(rpc.DefaultStatusWait, 3*settings.HeartbeatTimeout/4), // two round trips, and less than the 2 s that a client waits
		TokensRequired: l.TokensRequired(), OnlyNodesBootstrap: !l.Insecure,
		SignIn: signIn, BindUser: l.TLS.BindUser, ConfirmReset: localnode.ConfirmReset(l.DataDir),
		Diagnosis: diagnosis.Process{APIBind: l.API.Bind, Settings: func() []diagnosis.Setting { return running.Load().Settings() }, Log: logs, ProbeProvider: signIn.Probe},
		Tracer:    tracer, Registerer: registry, Gatherer: registry, Logger: log.Named("api"),
	}
	served.Clients = l.ClientSettings()
	served.LeaderlessAfter = max(rpc.DefaultLeaderlessAfter, settings.HeartbeatTimeout)
	served.Diagnosis.CheckFiles = fileChecker(node, l.DataDir, keys)
	if keys != nil {
		served.TLS = keys.API()
		served.PeerTLS = keys.DialNode
		served.PeerName = l.TLS.NodeName()
		served.Diagnosis.Certificates = keys.Shown
		served.Diagnosis.CheckFiles()
		served.Enrollment = &enrollment{node, keys, running.Load}
	}
	var backups *backupScheduler
	if l.BackupDir() != "" {
		if backups, err = newBackupScheduler(&l.Config, production{node}, log.Named("backup"), registry); err != nil {
			return errors.Join(err, node.Shutdown(ctx))
		}
	}
	served.Diagnosis.Backups = backups.status
	api, err := rpc.New(served)
	if err != nil {
		return errors.Join(err, node.Shutdown(ctx))
	}
	serving.Store(api)
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	node.SetTrustedKeys(l.TrustedKeys)
	node.SetSharedSettings(l.SharedFingerprints(), l.ProxiesFingerprint())
	node.SetSettingsInUse(l.SettingsInUse())
	watchFaults(watching, node, served.Diagnosis.CheckFiles, l.BootstrapExpect)
	go notify.New(production{node}, backups.status, l.ClusterName, func() *config.Config { return &running.Load().Config }, log.Named("notify")).Run(watching)
	go node.WatchDegradation(watching, api.Vitals())
	if backups != nil {
		go backups.run(watching)
	}
	ended := make(chan error, 1)
	go func() { ended <- api.Serve(listener) }()
	log.Info("ready", "node", node.ID(), "api", config.Advertised(l.API.Bind, l.API.Advertise), "version", cli.BuildVersion())
	if err := a.NotifyReady(); err != nil {
		log.Warn("failed to notify systemd that the node is ready", "error", err)
	}

	for {
		select {
		case s := <-stopped:
			log.Info("stopping", "signal", s.String())
			return stopNode(ctx, node, api, log)
		case <-ctx.Done():
			return stopNode(context.WithoutCancel(ctx), node, api, log)
		case <-reloads:
			node.ReopenAuditLog()
			running.Store(reload(a, running.Load(), log, api, node, keys))
			logs.SetLevel(log.GetLevel())
		case err := <-ended:
			return errors.Join(fmt.Errorf("the API stopped: %w", err), stopNode(ctx, node, api, log))
		case reason := <-fatal:
			// Exit immediately, because the fatal problem would also block a graceful shutdown.
			if spent := node.Spent(); spent != nil {
				return startError(spent)
			}
			return cli.Exitf(cli.ExitError1, "this node stopped after a fatal error: %s", reason)
		}
	}
}

// inFlight returns the limits on concurrent requests. No other limits can change without a restart.
func inFlight(l *config.Limits) admission.Limits {
	return admission.Limits{
		InFlight: l.InFlightPerTenant, InFlightOf: l.InFlightOf, InFlightShared: l.InFlightShared, InFlightBesideQuiet: l.InFlightBesideQuiet,
		InFlightStrangers: l.InFlightStrangers, ClientInFlight: l.InFlightPerClient, ConnInFlight: l.InFlightPerConnection, MaxInFlight: l.InFlight,
	}
}

// NewLogger returns a logger that writes to w with the configured level and format.
func NewLogger(c config.Log, w io.Writer) hclog.InterceptLogger {
	return hclog.NewInterceptLogger(&hclog.LoggerOptions{
		Name: "seatkeeper", Level: hclog.LevelFromString(c.Level), Output: w, JSONFormat: c.Format == "json",
		Exclude: cli.NewRepeats().Exclude,
	})
}

// newRegistry creates the registry for /metrics. newRegistry also installs the global go-metrics sink that receives the
// metrics of raft, bolt and memberlist.
func newRegistry() (*prometheus.Registry, error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	sink, err := newLibrarySink(registry)
	if err != nil {
		return nil, err
	}
	cfg := metrics.DefaultConfig("seatkeeper")
	cfg.EnableHostname = false // Prometheus adds its own instance label
	cfg.EnableRuntimeMetrics = false
	_, err = metrics.NewGlobal(cfg, sink)
	return registry, err
}

func listenAPI(address string) (net.Listener, error) {
	l, err := apilistener.Listen(address)
	switch {
	case err == nil:
		return l, nil
	case connection.IsAddressInUse(err):
		return nil, cli.Exitf(cli.ExitError1, "api.bind %s is in use: stop the process that uses it, or choose another port", address)
	}
	return nil, cli.Exitf(cli.ExitConfig, "api.bind %s: %w", address, err)
}

// startError adds advice and an exit code to a startup error. If restarting cannot help, the exit code is ExitConfig,
// which tells supervisors not to restart the node.
func startError(err error) error {
	if spent := (*storage.SpentError)(nil); errors.As(err, &spent) {
		return cli.Exitf(cli.ExitConfig, "%w", err)
	}
	if connection.IsAddressInUse(err) {
		return cli.Exitf(cli.ExitError1, "%w: stop the process that uses the port, or choose another one", err)
	}
	return cli.Exitf(cli.ExitError1, "%w", err)
}

// stopNode shuts down gracefully. Leadership is transferred first, while the API can still redirect clients. stopNode
// then waits for active requests to finish before stopping the node.
func stopNode(ctx context.Context, node *cluster.Node, api *rpc.Server, log hclog.Logger) error {
	bounded := func(d time.Duration, do func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		return do(ctx)
	}
	if node.Leading() && len(node.Peers()) > 1 {
		if err := bounded(localnode.TransferTimeout, func(ctx context.Context) error { return node.TransferLeadership(ctx, "") }); err != nil {
			log.Warn("failed to transfer leadership; the other nodes will hold an election", "error", err)
		}
	}
	if err := bounded(localnode.DrainTimeout, api.Shutdown); err != nil {
		log.Warn("aborted requests that did not finish before shutdown", "error", err)
	}
	if err := bounded(localnode.StopTimeout, node.Shutdown); err != nil {
		return cli.Exitf(cli.ExitError1, "failed to stop the node: %w", err)
	}
	log.Info("stopped")
	return nil
}

// reload rereads the config file, applies the settings that can change at run time, and returns the config that is
// now in effect. If the file is invalid, the old config stays in effect.
func reload(a *cli.App, l *config.Loaded, log hclog.Logger, api *rpc.Server, node *cluster.Node, keys *certs.Files) *config.Loaded {
	next, err := config.Load(l.File, a.LookupEnv, a.Flags)
	if err == nil {
		err = next.Check()
	}
	node.SetFault(cluster.FaultConfig, err)
	if err != nil {
		log.Error("failed to reload the config file; keeping the old settings", "error", err)
		next = l
	} else if waiting := revertRestartOnly(next, l); len(waiting) > 0 {
		log.Warn("some changed settings take effect only after a restart of this node", "keys", strings.Join(waiting, ","))
	}
	if keys != nil {
		if err := keys.Reload(&next.Config); err != nil {
			log.Error("failed to reload the certificate; keeping the old one", "error", err)
			next.TLS = l.TLS
		}
		node.SetFault(cluster.FaultCertificate, keys.Check())
	}
	if next == l {
		return l
	}
	if keys, err := next.Gossip.GossipKeys(); err == nil {
		if err := node.SetGossipKeys(keys); err != nil {
			log.Error("failed to reload the gossip keys; keeping the old ones", "error", err)
		}
	}
	log.SetLevel(hclog.LevelFromString(next.Log.Level))
	api.SetClientSettings(next.ClientSettings())
	api.SetTrustedKeys(next.TrustedKeys)
	node.SetTrustedKeys(next.TrustedKeys)
	node.SetSharedSettings(next.SharedFingerprints(), next.ProxiesFingerprint())
	node.SetSettingsInUse(next.SettingsInUse())
	node.SetLowSpace(next.Disk.Low())
	if store := node.History(); store != nil {
		store.RaiseLimits(next.History.UsageMiB, next.History.DenialsMiB)
	}
	if err := api.SetLimits(inFlight(&next.Limits)); err != nil {
		log.Error("failed to reload the limits; keeping the old ones", "error", err)
	}
	log.Info("config reloaded", "log_level", next.Log.Level, "trusted_keys", len(next.TrustedKeys))
	return next
}

// revertRestartOnly restores the old value of each changed setting that cannot take effect without a restart. The
// result lists the keys of those settings.
func revertRestartOnly(l *config.Loaded, old *config.Loaded) (waiting []string) {
	before := old.Fields()
	for i, f := range l.Fields() {
		section, _, _ := strings.Cut(f.Key, ".")
		switch f.Key {
		case "log.level", "trusted_keys", "trusted_proxies", "disk.low_percent", "disk.low_mib", "gossip.key", "gossip.keys":
			continue
		case "history.usage_mib", "history.denials_mib":
			if f.Value.Int() > before[i].Value.Int() { // a lower limit deletes records, which a reload must not do
				continue
			}
		case "tls.cert", "tls.key", "tls.ca", "tls.ca_key", "tls.hosts", "tls.cert_lifetime", "tls.api_cert", "tls.api_key":
			if (l.TLS.CA == "") == (old.TLS.CA == "") { // enabling or disabling TLS on open ports needs a restart
				continue
			}
		}
		if section == "access" || section == "notify" || section == "client" || section == "agent" || strings.HasPrefix(f.Key, "limits.in_flight") || f.Text() == before[i].Text() {
			continue // a server does not use the client and agent sections
		}
		f.Value.Set(before[i].Value)
		l.Origin[f.Key] = old.Origin[f.Key]
		waiting = append(waiting, f.Key)
	}
	return waiting
}

// production hides the leadership of a rehearsal, which has the configuration of the original cluster. A rehearsal
// therefore neither calls that cluster's webhooks nor deletes its backups.
type production struct{ *cluster.Node }

func (p production) Leading() bool { return p.Node.Leading() && !p.Rehearsal() }
