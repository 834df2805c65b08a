// Package timetext parses the durations and times that people write in flags, config files, policies and license
// documents. It also accepts the forms that Seatkeeper prints, so that output can be pasted back as input.
//
// The package never reads a clock. Callers check the range of a value.
package timetext

// maxBytes limits the length of a duration or time. The longest form that Seatkeeper prints has 35 bytes.
const maxBytes = 128
