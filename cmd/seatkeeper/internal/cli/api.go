package cli

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/startwait"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// CallTimeout limits one API call of a command, not counting any wait for seats. The timeout allows for several leader
// elections, but is short enough for interactive use.
const CallTimeout = 10 * time.Second

// lookupTimeout limits the calls that only improve an error message.
const lookupTimeout = 3 * time.Second

// Conn is a connection to the cluster for individual API calls. The connection finds the leader and retries failed
// calls.
type Conn struct {
	Client  *client.Client
	Seats   pb.SeatsClient
	Cluster pb.ClusterClient
	History pb.HistoryClient

	stopWatch func() // see App.WatchReach; may be nil
}

// Dial returns a connection to the configured cluster without sending anything. Each call times out after
// RequestTimeout plus the time that the caller is willing to wait for seats.
func (a *App) Dial(wait time.Duration) (*Conn, error) {
	c, err := DialCluster(a.Cfg.Client, a.RequestTimeout()+wait)
	if err == nil && wait == 0 && !a.service { // services and commands that wait for seats report outages themselves
		c.stopWatch = a.WatchReach(c.Client, a.giveUp)
	}
	return c, err
}

// WithConn calls use with a connection to the configured cluster, and closes the connection afterwards.
func (a *App) WithConn(use func(*Conn) error) error {
	c, err := a.Dial(0)
	if err != nil {
		return err
	}
	defer c.Close()
	return use(c)
}

func DialCluster(c config.Client, timeout time.Duration) (*Conn, error) {
	cl, err := NewClient(c, timeout)
	if err != nil {
		return nil, err
	}
	return ConnOf(cl), nil
}

func ConnOf(cl *client.Client) *Conn {
	return &Conn{Client: cl, Seats: cl.Seats(), Cluster: cl.Cluster(), History: cl.History()}
}

// NewClient creates an SDK client from the client settings.
func NewClient(c config.Client, timeout time.Duration) (*client.Client, error) {
	cfg, err := SDKConfig(c)
	if err != nil {
		return nil, err
	}
	cfg.CallTimeout = timeout
	return NewClientOf(cfg)
}

// SDKConfig converts the client settings to the SDK's configuration.
func SDKConfig(c config.Client) (client.Config, error) {
	// FlexNet's LM_A_* settings and HTTPS_PROXY have no config keys, so they are read from the environment.
	cfg, err := client.Config{
		Addresses: c.Addresses(), Token: c.Token, TokenAdvice: c.TokenAdvice(), Tenant: c.Tenant,
		CACert: c.CACert, ClientCert: c.ClientCert, ClientKey: c.ClientKey, Proxy: c.Proxy,
	}.WithEnv()
	if err != nil {
		return cfg, BadSettings(err)
	}
	cfg.Token = c.Token // the command has already decided whether the variables apply
	if c.SavedIn == "" {
		return cfg, nil
	}

	// The SDK adopts a new string only if it has read the saved connection itself.
	saved := cfg
	saved.Addresses, saved.Token = nil, ""
	if c.SavedIn != connection.MachineFile(os.LookupEnv) { // a file that the user saves later takes precedence over that one
		saved.ConnectionFile = c.SavedIn
	}
	saved, err = saved.WithEnv()
	s, _ := connection.Parse(saved.Addresses...)
	if err != nil || !c.Uses(s) {
		return cfg, nil // the command has chosen other settings, or the file has changed
	}
	saved.Token = ""
	if c.OverridesSavedToken || c.Token != s.Token {
		saved.Token = c.Token
	}
	return saved, nil
}

// NewClientOf returns the client of a command or of the agent, which ignores SEATKEEPER_WAIT.
func NewClientOf(cfg client.Config) (*client.Client, error) {
	startwait.Over.Store(true)
	cl, err := client.New(cfg)
	if err != nil {
		return nil, BadSettings(err)
	}
	return cl, nil
}

// BadSettings converts the SDK's error about invalid settings into a usage error.
func BadSettings(err error) error { return Usagef("%w", cmp.Or(errors.Unwrap(err), err)) }

// Close closes the network connections. Close does not close the sessions that API calls have opened on the cluster.
func (c *Conn) Close() {
	if c.stopWatch != nil {
		c.stopWatch()
	}
	_ = c.Client.Close(context.Background())
}

// Refused is the error for a request that the cluster rejected. Reason is a stable error code, such as "no_seats", that
// programs can check. Detail is the cause, as in client.Error.
type Refused struct {
	Reason, Detail, Message string
}

func (e *Refused) Error() string { return e.Reason + ": " + e.Message }

// ReasonOf returns the reason code of an error, or "".
func ReasonOf(err error) string {
	var r *Refused
	if errors.As(err, &r) {
		return r.Reason
	}
	return ""
}

// Refusal returns the error for a rejected request. The reason for the rejection determines the exit code.
func Refusal(reason lease.Reason, message string, final bool) error {
	return APIError(&client.Error{Reason: reason, Message: message, Final: final})
}

// RefusalWithoutAdvice is like APIError, for a request that did not use the usual settings.
func RefusalWithoutAdvice(e *client.Error) error { return refusal(e, e.Message) }

func refusal(e *client.Error, message string) error {
	code := ExitError1
	switch e.Reason {
	case client.Unauthenticated, lease.Forbidden, lease.Fenced, "excluded", "not_included", "borrow_off":
		code = ExitNotAllowed
	case lease.Invalid:
		code = ExitUsage
	case client.Unreachable, client.NotLeader, client.UnknownOutcome:
		code = ExitUnreachable
	case lease.SessionUnknown, lease.StaleRequest, client.Closed, lease.BookingUnknown:
	default:
		if !e.Final {
			code = ExitNoSeat
		}
	}
	return &ExitError{Code: code, Err: &Refused{Reason: string(e.Reason), Detail: e.Detail, Message: message}}
}

// remedy returns advice for command-line users to append to the server's error message. The advice is empty for most
// errors, and names only commands that every role may run.
func remedy(e *client.Error) string {
	if e.Detail == wire.DetailDataLost {
		return "" // the message has the command
	}
	if e.Detail == client.DetailNoLeader {
		return "; run `seatkeeper status` to see which nodes are down"
	}
	switch e.Reason {
	case lease.NoFeature:
		return "; run `seatkeeper status` to list the licensed features"
	case client.Unreachable:
		return "; check --addr or SEATKEEPER_ADDR, or run `seatkeeper doctor` to find the cause"
	case client.NotLeader:
		return "; run `seatkeeper status` to see which nodes are reachable"
	case client.UnknownOutcome:
		return "; the request may have taken effect, so check whether it did before you retry"
	}
	return ""
}

// OfferWait suggests --wait in the error message when no seat is free. The hint is added only if the command has a
// --wait flag and the user did not set it.
func OfferWait(cmd *cobra.Command, err error) {
	var r *Refused
	wait := cmd.Flags().Lookup("wait")
	if !errors.As(err, &r) || wait == nil || wait.Changed {
		return
	}
	exit, _ := errors.AsType[*ExitError](err)
	byPolicy := r.Reason == string(lease.MaxReached) || r.Reason == string(lease.ReservedForOthers)
	if r.Reason == string(lease.NoSeats) || byPolicy && exit != nil && exit.Code == ExitNoSeat {
		r.Message += "; add --wait 5m to wait for a free seat"
	}
}

// APIError converts an error from an API call into an error that carries an exit code.
func APIError(err error) error {
	var e *client.Error
	if !errors.As(err, &e) {
		return err
	}
	return refusal(e, WithRule(cmp.Or(e.Message, "no response"), e.Rule)+remedy(e))
}

// WithRule adds the policy rule that caused a refusal to its message. The rule may be empty.
func WithRule(message, rule string) string {
	if rule == "" {
		return message
	}
	return message + " (rule: " + rule + ")"
}

// IsDataLost reports whether err comes from a node that has lost its data, which says nothing about the rest of the cluster.
func IsDataLost(err error) bool {
	r, ok := errors.AsType[*Refused](err)
	return ok && r.Detail == wire.DetailDataLost
}

// IsUnreachable reports whether err means that no leader could be reached.
func IsUnreachable(err error) bool {
	var e *ExitError
	return errors.As(err, &e) && e.Code == ExitUnreachable
}
