// Package gateway serves the API as JSON over HTTP. It converts each HTTP request to the equivalent gRPC message and
// calls the same handler, so both protocols get the same checks.
package gateway
