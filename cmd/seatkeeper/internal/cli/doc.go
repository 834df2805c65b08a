// Package cli provides the settings, cluster connection, output formatting and exit codes that all commands share. Each
// command receives its input, output and settings in an App. Package cli does not import the packages that implement
// the commands.
package cli
