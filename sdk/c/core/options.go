package main

import (
	"os"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// The settings type holds the parsed options of seatkeeper_open.
type settings struct {
	client      client.Config
	session     client.SessionConfig
	keepSignals bool
}

func parseOptions(options []string) (set settings, err error) {
	if len(options) > maxOptions {
		return set, invalid("more than %d options: end the list with NULL", maxOptions)
	}
	var servers string
	c, s := &set.client, &set.session
	fields := map[string]any{
		"servers": &servers, "connection_file": &c.ConnectionFile, "env_prefix": &c.EnvPrefix, "token": &c.Token, "tenant": &c.Tenant,
		"ca_cert": &c.CACert, "client_cert": &c.ClientCert, "client_key": &c.ClientKey,
		"proxy": &c.Proxy, "forward": &c.Forward, "timeout_ms": &c.CallTimeout,
		"vendor_key": &c.VendorKeys, "require_bound": &c.RequireBound, "refuse_forked": &c.RefuseForked,
		"application": &s.Application, "state_file": &s.StateFile, "borrow_folder": &s.BorrowFolder,
		"user": &s.Principal.User, "host": &s.Principal.Host, "project": &s.Principal.Project,
		"instance_id": &s.InstanceID, "booking": &s.Booking, "keep_signals": &set.keepSignals,
		"display": &s.Principal.Display, "vendor_defined": &s.Principal.VendorDefined, "variant": &s.Variant,
		"booking_optional": &s.BookingOptional, "mark_file": &c.MarkFile,
		"check_interval_ms": &c.CheckInterval, "attempt_timeout_ms": &c.AttemptTimeout,
		"retry_count": &c.RetryCount, "retry_interval_ms": &c.RetryInterval,
		"reacquire": &s.Reacquire, "license_path": &c.LicensePath,
	}
	for i, option := range options {
		name, value, ok := strings.Cut(option, "=")
		if ok && fields[name] != nil && !utf8.ValidString(value) {
			return set, invalid("option %s is not valid UTF-8: convert its value from the system's encoding", name)
		}
		if !ok || !utf8.ValidString(option) {
			return set, invalid("option %d must be a UTF-8 string of the form name=value", i+1) // do not quote the option, because it may hold a secret
		}
		switch field := fields[name].(type) {
		case *string:
			*field = value
		case *[]string:
			*field = append(*field, value)
		case *bool:
			if *field, err = strconv.ParseBool(value); err != nil {
				return set, invalid("option %s=%.40q is invalid: use true or false", name, value)
			}
		case *int:
			if *field, err = strconv.Atoi(value); err != nil || *field <= 0 {
				return set, invalid("option %s=%.40q is invalid: use a positive integer", name, value)
			}
		case *time.Duration:
			millis, err := strconv.ParseInt(value, 10, 64)
			if err != nil || millis <= 0 {
				return set, invalid("option %s=%.40q is invalid: use a positive integer", name, value)
			}
			*field = duration(millis)
		default:
			return set, invalid("unknown option %.40q: check its spelling", name)
		}
	}
	c.Addresses = strings.FieldsFunc(servers, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	s.FreshIfInUse = true // if another process is using the state file, open a separate session
	if s.BorrowFolder == "" {
		s.BorrowFolder, _ = client.BorrowFolder() // without a directory, there are no borrowed seats
	}
	// The SDK would read these from the environment at the first checkout, which may have changed by then.
	if s.Booking == "" {
		s.Booking, s.BookingOptional = os.Getenv(client.EnvBooking), true
	}
	if s.StateFile == "" && s.Application != "" {
		s.StateFile, _ = client.StatePath(s.Application) // the checkout reports an invalid name
	}
	set.client, err = c.WithEnv()
	return set, err
}
