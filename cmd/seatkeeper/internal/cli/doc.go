// Package cli provides what all commands share: settings, the connection to a cluster, output formatting and exit
// codes. Each command takes an App. This package does not import any command.
package cli
