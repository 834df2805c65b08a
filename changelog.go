// Package seatkeeper embeds the changelog, which every node serves with the manual. Package docs cannot embed it,
// because the file is outside its directory. The Go SDK is the package rpc/client.
package seatkeeper

import _ "embed"

// Changelog is the text of CHANGELOG.md.
//
//go:embed CHANGELOG.md
var Changelog string
