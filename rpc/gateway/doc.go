// Package gateway is the JSON spelling of the API. It turns an HTTP request into the message
// that gRPC carries and calls the same handler, so no check depends on the protocol.
package gateway
