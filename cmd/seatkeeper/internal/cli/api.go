package cli

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// CallTimeout bounds one call of a command, beside a wait for seats: it outlasts an
// election many times, and is what a person at a prompt will bear.
const CallTimeout = 10 * time.Second

// Conn is the way to the cluster for single calls: it retries and finds the leader.
type Conn struct {
	Client  *client.Client
	Seats   pb.SeatsClient
	Cluster pb.ClusterClient
	History pb.HistoryClient
}

// Dial prepares calls to the cluster of the settings; wait is added to what a call
// may take. Nothing is sent yet.
func (a *App) Dial(wait time.Duration) (*Conn, error) {
	return DialCluster(a.Cfg.Client, CallTimeout+wait)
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

// NewClient makes the SDK's client from the settings.
func NewClient(c config.Client, timeout time.Duration) (*client.Client, error) {
	cfg := client.Config{
		Addresses: config.SplitList(c.Addr), Token: c.Token, Tenant: c.Tenant,
		CACert: c.CACert, ClientCert: c.ClientCert, ClientKey: c.ClientKey, CallTimeout: timeout,
	}
	// FlexNet's LM_A_* settings are in the environment only.
	cfg, err := cfg.WithEnv()
	if err != nil {
		return nil, BadSettings(err)
	}
	return NewClientOf(cfg)
}

func NewClientOf(cfg client.Config) (*client.Client, error) {
	cl, err := client.New(cfg)
	if err != nil {
		return nil, BadSettings(err)
	}
	return cl, nil
}

// BadSettings makes wrong usage of the SDK's complaint about its settings.
func BadSettings(err error) error { return Usagef("%w", cmp.Or(errors.Unwrap(err), err)) }

// Close ends the connections; sessions of single calls stay open on the cluster.
func (c *Conn) Close() { _ = c.Client.Close(context.Background()) }

// Refused is a "no" of the cluster: its reason is what programs compare.
type Refused struct {
	Reason, Message string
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

// Refusal turns a reason of the error table into an error with its exit code.
func Refusal(reason lease.Reason, message string, final bool) error {
	code := ExitError1
	switch reason {
	case client.Unauthenticated, lease.Forbidden, lease.Fenced, "excluded", "not_included", "borrow_off":
		code = ExitNotAllowed
	case lease.Invalid:
		code = ExitUsage
	case client.Unreachable, client.NotLeader, client.UnknownOutcome:
		code = ExitUnreachable
	case lease.SessionUnknown, lease.StaleRequest, client.Closed, lease.BookingUnknown:
	default:
		if !final {
			code = ExitNoSeat
		}
	}
	return &ExitError{Code: code, Err: &Refused{string(reason), message + remedy(reason, message)}}
}

// remedy says what to do about a reason, where the message cannot know.
func remedy(reason lease.Reason, message string) string {
	if reason == client.Unreachable && strings.HasPrefix(message, "no leader") {
		return "; seatkeeper status shows which nodes are missing"
	}
	switch reason {
	case lease.NoSeats:
		return "; seatkeeper leases shows who holds them"
	case lease.NoFeature:
		return "; seatkeeper status lists what there is"
	case client.Unauthenticated:
		return "; set SEATKEEPER_TOKEN"
	case client.Unreachable:
		return "; check --addr or SEATKEEPER_ADDR; seatkeeper doctor finds out why"
	case client.NotLeader:
		return "; seatkeeper status shows which nodes answer"
	case client.UnknownOutcome:
		return "; it may have been done or not: look what is there (seatkeeper leases, license list, policy show), then try again"
	}
	return ""
}

// OfferWait says what else helps where no seat is free, if cmd can wait and was not told to.
func OfferWait(cmd *cobra.Command, err error) {
	var r *Refused
	wait := cmd.Flags().Lookup("wait")
	if errors.As(err, &r) && r.Reason == string(lease.NoSeats) && wait != nil && !wait.Changed {
		r.Message += "; --wait 5m waits for one"
	}
}

// APIError turns an error of an API call into one with an exit code.
func APIError(err error) error {
	var e *client.Error
	if !errors.As(err, &e) {
		return err
	}
	return Refusal(e.Reason, cmp.Or(e.Message, "no answer"), e.Final)
}

// IsUnreachable says that nobody who leads could be asked.
func IsUnreachable(err error) bool {
	var e *ExitError
	return errors.As(err, &e) && e.Code == ExitUnreachable
}
