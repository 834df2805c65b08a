// Package backups implements "seatkeeper snapshot", which saves, inspects and restores backups.
package backups
