// Package server implements the "server", "config" and "health" commands. The package runs one node as a process,
// together with the node's automatic backups, metrics and tracing.
package server
