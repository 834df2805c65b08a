// Package retry says how long to pause before a request is sent again.
package retry
