package connection

import (
	"errors"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// secret matches a connection string, a join token or an access token, even one that is damaged. A shorter text is an
// example, or little more than an access token's public ID.
var secret = lazyregexp.New(`(?i)(sk[cjt]_)[\w-]{20,}`)

// Redact hides the connection strings, join tokens and access tokens in a text. Their prefixes remain, so that the reader
// can tell what was hidden.
func Redact(text string) string { return secret().ReplaceAllString(text, "${1}(hidden)") }

// RedactError is like Redact for an error, which may be nil. An error that quotes a secret loses its type and its causes.
func RedactError(err error) error {
	if err == nil || !secret().MatchString(err.Error()) {
		return err
	}
	return errors.New(Redact(err.Error()))
}
