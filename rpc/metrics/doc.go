// Package metrics defines the API's Prometheus metrics, which cover calls, pools, mirrors and certificates.
package metrics
