package gateway

import (
	_ "embed"
	"io"
	"net/http"
	"strconv"
)

// openAPI is written by "make gen". Its server URL is relative, so it is also correct under a reverse proxy's subpath.
//
//go:embed openapi.json
var openAPI string

// ServeOpenAPI responds with the OpenAPI document that describes the HTTP API.
func ServeOpenAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(openAPI)))
	_, _ = io.WriteString(w, openAPI)
}
