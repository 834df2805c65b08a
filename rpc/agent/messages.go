package agent

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// The JSON field names in this file match the cluster's API. As in that API, 64-bit IDs are encoded as
// strings.

// checkoutRequest is the body of POST /v1/checkout and /v1/hold.
type checkoutRequest struct {
	Feature       string `json:"feature"`
	Version       string `json:"version"`
	Count         int    `json:"count"`
	Items         []item `json:"items"`
	Accept        accept `json:"accept"`
	User          string `json:"user"`
	Host          string `json:"host"`
	Display       string `json:"display"`
	VendorDefined string `json:"vendor_defined"`
	Project       string `json:"project"`
	InstanceID    string `json:"instance_id"`
	Booking       string `json:"booking"`
	// BookingOptional has the same meaning as in client.SessionConfig.
	BookingOptional bool `json:"booking_optional"`
	// SessionID names an existing session. To create a session, the caller can also generate a new ID of 32 hexadecimal
	// digits. Setting the ID makes the checkout safe to retry after a lost response.
	SessionID string `json:"session_id"`
	WaitMS    int64  `json:"wait_ms"`
	// If PID is set, the seats are released when that process exits. If TTLMS is set, they are released after that many
	// milliseconds without a renewal. If both PID and TTLMS are set, the seats are released at whichever event comes
	// first.
	PID   int   `json:"pid"`
	TTLMS int64 `json:"ttl_ms"`
	// Nonce, if set, asks for a signed proof that the cluster granted the seats.
	Nonce string `json:"nonce"`
}

type item struct {
	Feature string `json:"feature"`
	Version string `json:"version"`
	Count   int    `json:"count"`
	Accept  accept `json:"accept,omitzero"`
}

type accept struct {
	Vendors []string `json:"vendors"`
	Bound   bool     `json:"bound"`
	Variant string   `json:"variant"`
}

func (it item) sdk() (client.Item, error) {
	accept, err := license.ParseAccept(it.Accept.Vendors, it.Accept.Bound, it.Accept.Variant)
	if err != nil {
		return client.Item{}, refuse(lease.Invalid, "accept: %v", err)
	}
	return client.Item{Feature: it.Feature, Version: it.Version, Count: max(it.Count, 1), Accept: accept}, nil
}

// sessionRequest is the body of POST /v1/renew and /v1/checkin. It identifies the session by its ID or by the
// PID of its process.
type sessionRequest struct {
	SessionID string   `json:"session_id"`
	PID       int      `json:"pid"`
	LeaseIDs  []string `json:"lease_ids"`
	Nonce     string   `json:"nonce"`
}

// answer is the API representation of one session and its leases.
type answer struct {
	Session sessionView `json:"session"`
	// Valid is true if the session has at least one lease and none of its leases has been lost.
	Valid  bool        `json:"valid"`
	Leases []leaseView `json:"leases"`
	Lost   []lostView  `json:"lost"`
	// Proof is the cluster's signed confirmation of the leases, and includes the request's nonce. Borrowed seats have
	// separate proofs.
	Proof *proof.Proof `json:"proof,omitempty"`
}

// The states of a session. Only /v1/status shows a session that is resuming. Other requests wait until the session has
// been resumed, and fail with the reason "unreachable" if that takes too long.
const (
	stateReady    = "ready"
	stateResuming = "resuming" // being resumed after a restart, or suspended for the agent's next run
)

type sessionView struct {
	ID    string `json:"id"`
	Kind  kind   `json:"kind"`
	State string `json:"state"`
	User  string `json:"user"`
	Host  string `json:"host"`
	PID   int    `json:"pid,omitempty"`
	// TTLMS and TTLRemainingMS describe the session's expiry timer, if it has one.
	TTLMS          int64 `json:"ttl_ms,omitempty"`
	TTLRemainingMS int64 `json:"ttl_remaining_ms,omitempty"`
	// Revision changes whenever a lease changes. GET /v1/watch waits until Revision changes.
	Revision uint64 `json:"revision,string"`
	// ClusterSession is the session's ID on the cluster, which operators see in listings.
	ClusterSession string `json:"cluster_session_id,omitempty"`
}

type leaseView struct {
	ID           uint64 `json:"id,string"`
	Handle       uint32 `json:"handle"`
	Feature      string `json:"feature"`
	Version      string `json:"version"`
	Count        int    `json:"count"`
	Seats        []int  `json:"seats"`
	FencingToken uint64 `json:"fencing_token,string"`
	State        string `json:"state"`
	Valid        bool   `json:"valid"`
	// RemainingMS is how long the lease stays valid if no further heartbeat succeeds.
	RemainingMS int64 `json:"remaining_ms"`
	// The next six fields describe the license. LicenseEnd is empty if the license never expires.
	LicenseID  string   `json:"license_id"`
	Customer   string   `json:"customer"`
	Vendor     string   `json:"vendor"`
	Variant    string   `json:"variant"`
	LicenseEnd string   `json:"license_end"`
	Attributes []string `json:"attributes,omitempty"`
	// The remaining fields are set only for a borrowed seat. Token and Proof are set only if the request had a nonce.
	Until    string      `json:"until,omitempty"`
	Token    string      `json:"token,omitempty"`
	Proof    proof.Proof `json:"proof,omitzero"`
	borrowed *client.BorrowedSeat
}

func leaseViewOf(l *client.Lease, state client.State) leaseView {
	of := l.License()
	v := leaseView{ID: uint64(l.ID()), Handle: uint32(l.Handle()), Feature: l.Feature(), Version: l.Version(),
		Count: l.Count(), Seats: l.Seats(), FencingToken: uint64(l.Token()), State: state.String(), Valid: true,
		RemainingMS: l.Remaining().Milliseconds(),
		LicenseID:   of.ID, Customer: of.Customer, Vendor: of.Vendor, Variant: of.Variant, Attributes: of.Attributes.List(), borrowed: l.Borrowed()}
	if !of.Expires.IsZero() {
		v.LicenseEnd = of.Expires.Format(time.RFC3339)
	}
	if v.borrowed != nil {
		v.Seats = []int{}
		v.Until = v.borrowed.Until().UTC().Format(time.RFC3339)
	}
	return v
}

// lostView is a short description of a lease. Responses use it for lost and released leases, and the session's file on
// disk uses it for all leases.
type lostView struct {
	ID           uint64 `json:"id,string"`
	FencingToken uint64 `json:"fencing_token,string"`
	Feature      string `json:"feature"`
	Count        int    `json:"count,omitempty"`
	Reason       string `json:"reason,omitempty"`
}

type checkinAnswer struct {
	Released []lostView `json:"released"`
}

type statusAnswer struct {
	Agent    agentView `json:"agent"`
	Sessions []answer  `json:"sessions"`
}

type agentView struct {
	Version   string `json:"version"`
	PID       int    `json:"pid"`
	Host      string `json:"host"`
	Since     string `json:"since"`
	OnExit    string `json:"on_exit"`
	Sessions  int    `json:"sessions"`
	Resuming  int    `json:"resuming"`
	Leases    int    `json:"leases"`
	Lost      int    `json:"lost"`
	MaxAtOnce int    `json:"max_sessions"`
}

// problem is the body of an error response. It has the same fields as in the cluster's API.
type problem struct {
	Code         string `json:"code"`
	Message      string `json:"message"`
	Reason       string `json:"reason"`
	Final        bool   `json:"final"`
	RetryAfterMS uint32 `json:"retry_after_ms"`
}

// decode parses a request body, which must be one JSON object without unknown fields.
func decode(w http.ResponseWriter, r *http.Request, into any) error {
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody))
	d.DisallowUnknownFields()
	err := d.Decode(into)
	if err == nil {
		if _, more := d.Token(); errors.Is(more, io.EOF) {
			clearReadDeadline(w)
			return nil
		}
		err = errors.New("more than one JSON object")
	}
	var tooLarge *http.MaxBytesError
	if errors.As(err, &tooLarge) {
		return refuse(lease.Invalid, "the request is larger than %d bytes", maxBody)
	}
	if errors.Is(err, io.EOF) {
		return refuse(lease.Invalid, `the request is empty: send a JSON object, such as {"feature":"cad","pid":1234}`)
	}
	var kind *json.UnmarshalTypeError
	if errors.As(err, &kind) {
		return refuse(lease.Invalid, "%s must be %s, not a JSON %s", cmp.Or(kind.Field, "the request"), jsonWord(kind.Type.Kind()), kind.Value)
	}
	return refuse(lease.Invalid, "cannot parse the request: %s", strings.TrimPrefix(err.Error(), "json: "))
}

// jsonWord describes a Go kind in JSON terms, for use in error messages.
func jsonWord(k reflect.Kind) string {
	switch k {
	case reflect.String:
		return "a string"
	case reflect.Slice:
		return "a list"
	case reflect.Struct:
		return "an object"
	}
	return "a whole number"
}

// clearReadDeadline removes the connection's read deadline once the request has been read, so that the
// handler can run for longer than that deadline.
func clearReadDeadline(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
}

// items validates and returns the requested items.
func (r *checkoutRequest) items() ([]client.Item, error) {
	list := r.Items
	if r.Feature != "" {
		if len(list) > 0 {
			return nil, refuse(lease.Invalid, "set either feature or items, not both")
		}
		list = []item{{Feature: r.Feature, Version: r.Version, Count: r.Count}}
	}
	if len(list) == 0 || len(list) > lease.MaxItems {
		return nil, refuse(lease.Invalid, "a checkout must request 1 to %d features", lease.MaxItems)
	}
	var items []client.Item
	for _, it := range list {
		if it.Feature == "" || it.Count < 0 {
			return nil, refuse(lease.Invalid, "each item needs a feature and a count of at least 1")
		}
		if a := it.Accept; len(a.Vendors) == 0 && !a.Bound && a.Variant == "" {
			it.Accept = r.Accept
		}
		x, err := it.sdk()
		if err != nil {
			return nil, err
		}
		items = append(items, x)
	}
	return items, nil
}

func checkNonce(nonce string) error {
	if nonce != "" && (len(nonce) < proof.MinNonce || len(nonce) > proof.MaxNonce) {
		return refuse(lease.Invalid, "nonce has %d bytes: send %d to %d random characters", len(nonce), proof.MinNonce, proof.MaxNonce)
	}
	return nil
}

// wait validates and returns the request's wait time.
func (r *checkoutRequest) wait() (time.Duration, error) {
	if r.WaitMS < 0 || r.WaitMS > maxWait.Milliseconds() {
		return 0, refuse(lease.Invalid, "wait_ms %d is out of range: use 0 to %d, and repeat the request to wait longer", r.WaitMS, maxWait.Milliseconds())
	}
	return time.Duration(r.WaitMS) * time.Millisecond, nil
}

// ttl validates and returns the request's TTL. It returns the given default if the request has neither a TTL
// nor a PID.
func (r *checkoutRequest) ttl(std time.Duration) (time.Duration, error) {
	switch {
	case r.TTLMS == 0 && r.PID == 0:
		return std, nil
	case r.TTLMS == 0:
		return 0, nil // the holder has no TTL and lasts until its process exits
	case r.TTLMS < MinTTL.Milliseconds() || r.TTLMS > MaxTTL.Milliseconds():
		return 0, refuse(lease.Invalid, "ttl_ms %d is out of range: use %d to %d", r.TTLMS, MinTTL.Milliseconds(), MaxTTL.Milliseconds())
	}
	return time.Duration(r.TTLMS) * time.Millisecond, nil
}
