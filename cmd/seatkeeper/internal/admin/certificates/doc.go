// Package certificates implements "seatkeeper tls", which creates and renews certificates.
package certificates
