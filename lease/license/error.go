package license

import (
	"errors"
	"fmt"
)

// Code identifies the kind of error. Programs should compare codes, never messages.
type Code string

// Error codes.
const (
	BadSyntax         Code = "bad_syntax"         // the text has a syntax error at Line and Column
	UnsupportedFormat Code = "unsupported_format" // this build does not support the file's format
	DuplicateSerial   Code = "duplicate_serial"   // two features in the file have the same serial
	TooLarge          Code = "too_large"          // the file exceeds MaxFileBytes
	NotSigned         Code = "not_signed"         // there is no signature line
	BadSignature      Code = "bad_signature"      // the signature is damaged, is not the only one, or does not match the text
	UntrustedKey      Code = "untrusted_key"      // no trusted key signed the file
	WrongVendor       Code = "wrong_vendor"       // the key's vendor differs from the document's vendor
	BadKey            Code = "bad_key"            // a private or public key cannot be parsed
	WrongCluster      Code = "wrong_cluster"      // the license is bound to another cluster
	Expired           Code = "expired"            // every feature has expired
	NothingToImport   Code = "nothing_to_import"  // no line in the FlexNet files grants any seats
	NotStarted        Code = "not_started"        // no feature is valid yet, but at least one will be
	MachineOnly       Code = "machine_only"       // a cluster cannot use a machine license
	WrongMachine      Code = "wrong_machine"      // the license is for another machine
)

// Error is the error type of this package.
type Error struct {
	Code Code
	// Line and Column start at 1, and Column counts characters. Both are 0 if the error has no position.
	Line, Column int
	// Message is a single human-readable line that says what to do. The message never contains a cryptographic key.
	Message string
}

func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Message
	}
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Message)
}

// CodeOf returns the code of err, or "" if err is not an *Error.
func CodeOf(err error) Code {
	var e *Error
	if errors.As(err, &e) {
		return e.Code
	}
	return ""
}

func failf(code Code, format string, args ...any) error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

func failAt(code Code, line, column int, format string, args ...any) error {
	return &Error{Code: code, Line: line, Column: column, Message: fmt.Sprintf(format, args...)}
}
