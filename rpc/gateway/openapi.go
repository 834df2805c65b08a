package gateway

import (
	_ "embed"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// openAPI is written by "make gen". Its server URL is relative, so it is also correct under a reverse proxy's subpath.
//
//go:embed openapi.json
var openAPI string

// ServeOpenAPI responds with the OpenAPI document that describes the HTTP API.
func ServeOpenAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(openAPI)))
	_, _ = io.CopyN(w, strings.NewReader(openAPI), int64(len(openAPI))) // in pieces, so that no reader gets a whole copy
}
