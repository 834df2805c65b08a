package gate

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/pemfile"
	"github.com/seatkeeper/seatkeeper/lease"
)

const serviceAccount = "/var/run/secrets/kubernetes.io/serviceaccount/"

// nameForm limits the length of --name, because a booking ID must hold the name, a namespace and a pod UID.
var nameForm = lazyregexp.New(`^[a-z0-9-]{1,20}$`)

// leaseForm matches the namespace and the name of a Kubernetes Lease.
var leaseForm = lazyregexp.New(`^([a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?)/([a-z0-9](?:[a-z0-9.-]{0,251}[a-z0-9])?)$`)

type options struct {
	settings
	server, tokenFile, caFile, listen, leaderElection string
}

// Command returns the "seatkeeper gate" command.
func Command(a *cli.App) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "kubernetes",
		Short: "Keep Kubernetes pods from being scheduled until their seats are booked",
		Long: `Watches for pods that have the scheduling gate seatkeeper.dev/seats and an
annotation of the same name, such as "cad=2,solver". It puts each pod in the
wait queue, removes the scheduling gate once the seats are booked, and releases
the seats when the pod finishes. A parallel Job gets all of its seats or none.
Bookings remain valid if this command stops.

The command needs a Seatkeeper access token with the scheduler role, and
Kubernetes permissions for pods and for the Lease of its leader election. Whole
Jobs, Events and evictions need further permissions. Inside a pod, the command
uses the pod's service account. See docs/integrate/kubernetes.md.`,
		Example:     `  seatkeeper gate kubernetes --name farm --namespace cad,solver`,
		Annotations: cli.Traits(cli.PerTenant, cli.Service, cli.LongRunning),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("leader-election") {
				parts := leaseForm().FindStringSubmatch(o.leaderElection)
				if parts == nil {
					return cli.Usagef("invalid --leader-election %.80q: use NAMESPACE/NAME with lowercase letters, digits and dashes, such as licensing/seatkeeper-gate", o.leaderElection)
				}
				o.electionLease = metadata{Namespace: parts[1], Name: parts[2]}
			}
			return o.run(cmd.Context(), a)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.name, "name", "", "name of this gate, which appears in the IDs of its bookings")
	f.StringSliceVar(&o.namespaces, "namespace", nil, "namespaces to watch, comma separated (default all)")
	f.StringVar(&o.userFrom, "user-from", fromPod, "source of the user that the policy evaluates: pod, namespace or service-account")
	f.StringVar(&o.projectFrom, "project-from", fromPod, "source of the project that the policy evaluates: pod, namespace or service-account")
	f.DurationVar(&o.startTimeout, "start-timeout", 0, "evict a pod that has not started this long after it got its seats (default: never)")
	f.StringSliceVar(&o.beforeGates, "before-gate", nil, "scheduling gates of other controllers not to wait for, comma separated (needs --start-timeout)")
	f.StringVar(&o.leaderElection, "leader-election", "", "NAMESPACE/NAME of the Kubernetes Lease with which replicas elect the active one (default: a Lease in the namespace \"default\")")
	f.StringVar(&o.listen, "listen", "", "address for /healthz, /readyz and /metrics, such as :7810 (default: none)")
	o.addServerFlags(cmd)
	parent := &cobra.Command{
		Use:   "gate",
		Short: "Delay jobs until their seats are booked",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	parent.AddCommand(cmd, orphansCommand(a))
	return parent
}

// addServerFlags adds the flags for the connection to the Kubernetes API server.
func (o *options) addServerFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.server, "server", "", "URL of the Kubernetes API server (required outside a pod)")
	f.StringVar(&o.tokenFile, "server-token-file", "", "file with the bearer token for the Kubernetes API server")
	f.StringVar(&o.caFile, "server-cacert", "", "CA certificate file for verifying the Kubernetes API server")
	cli.InputPath.Mark(cmd, "server-token-file", "server-cacert")
}

func (o options) checkName() error {
	if !nameForm().MatchString(o.name) {
		return cli.Usagef("invalid --name %q: name the gate with 1 to 20 lowercase letters, digits and dashes", o.name)
	}
	return nil
}

func (o options) run(ctx context.Context, a *cli.App) error {
	if err := o.checkName(); err != nil {
		return err
	}
	for _, source := range [][2]string{{"--user-from", o.userFrom}, {"--project-from", o.projectFrom}} {
		if !slices.Contains([]string{fromPod, fromNamespace, fromServiceAccount}, source[1]) {
			return cli.Usagef("invalid %s %q: use pod, namespace or service-account", source[0], source[1])
		}
	}
	if o.startTimeout != 0 && o.startTimeout < time.Second {
		return cli.Usagef("invalid --start-timeout %v: use at least 1s, or 0 to evict no pods", o.startTimeout)
	}
	if len(o.beforeGates) > 0 && o.startTimeout == 0 {
		return cli.Usagef("--before-gate needs --start-timeout: without it, a pod could hold its seats forever while it waits for the other gate")
	}
	kube, err := o.apiServer(a)
	if err != nil {
		return err
	}
	if a.Cfg.Client.Token != "" {
		a.AdoptTenant(ctx)
	}
	conn, err := a.Dial(0)
	if err != nil {
		return err
	}
	cluster := &clusterConn{app: a, conn: conn, token: a.Cfg.Client.Token}
	defer func() { cluster.conn.Close() }()
	ctx, stop := signal.NotifyContext(ctx, cli.StopSignals...)
	defer stop()
	log := cli.Logger(a)
	o.tenant = cmp.Or(conn.Client.Tenant(), lease.DefaultTenant)
	if o.electionLease.Name == "" {
		o.electionLease = defaultLease(o.name, o.tenant, o.namespaces)
	}
	c := newController(o.settings, kube, cluster, cluster.checkRole, log)
	if o.listen != "" {
		listener, err := net.Listen("tcp", o.listen)
		if err != nil {
			return cli.Exitf(cli.ExitConfig, "cannot use --listen %s: %w", o.listen, err)
		}
		server := &http.Server{Handler: c.monitor.handler(), ReadTimeout: requestTimeout, WriteTimeout: requestTimeout}
		defer server.Close()
		go func() { _ = server.Serve(listener) }() // Serve returns only when the server is closed
		log.Info("serving health checks and metrics", "address", listener.Addr().String())
	}
	log.Info("started", "server", kube.server, "cluster", a.Cfg.Client.Addr)
	c.run(ctx)
	return nil
}

func (o options) apiServer(a *cli.App) (*kubernetes, error) {
	if host, _ := a.LookupEnv("KUBERNETES_SERVICE_HOST"); o.server == "" && host != "" {
		port, _ := a.LookupEnv("KUBERNETES_SERVICE_PORT")
		o.server = "https://" + net.JoinHostPort(host, cmp.Or(port, "443"))
		o.tokenFile, o.caFile = cmp.Or(o.tokenFile, serviceAccount+"token"), cmp.Or(o.caFile, serviceAccount+"ca.crt")
	}
	if u, err := url.Parse(o.server); err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return nil, cli.Usagef("invalid --server %q: when running outside a pod, give the URL of the Kubernetes API server or of kubectl proxy", o.server)
	}
	// HTTP/2 pings detect a watch whose connection has silently died.
	transport := &http.Transport{ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{SendPingTimeout: 30 * time.Second}}
	if o.caFile != "" {
		roots, err := pemfile.File{Setting: "--server-cacert", Path: o.caFile}.Pool()
		if err != nil {
			return nil, cli.Exitf(cli.ExitConfig, "%w", err)
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: roots}
	}
	return &kubernetes{http: &http.Client{Transport: transport}, server: strings.TrimSuffix(o.server, "/"), tokenFile: o.tokenFile}, nil
}
