// Package server implements the "server", "config" and "health" commands. It runs one node as a process, including
// its automatic backups, metrics and tracing.
package server
