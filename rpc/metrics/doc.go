// Package metrics has what the API shows on /metrics: calls, pools and certificates.
package metrics
