// Package docs embeds the manual, which every node serves in its dashboard.
package docs

import "embed"

// Files holds the pages in Markdown and their pictures. README.md is the index.
//
//go:embed README.md */*.md images bench
var Files embed.FS
