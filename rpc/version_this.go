//go:build !nextversion

package rpc

import "net/http"

// handleNext does nothing in a normal build. With the nextversion tag, it adds an endpoint for upgrade tests.
func (s *Server) handleNext(*http.ServeMux) {}
