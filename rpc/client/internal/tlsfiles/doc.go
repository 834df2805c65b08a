// Package tlsfiles makes TLS credentials of PEM files that may be replaced while the program runs.
package tlsfiles
