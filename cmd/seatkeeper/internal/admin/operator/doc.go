// Package operator implements the "operator", "members" and "audit" commands. They manage membership, upgrades and
// recovery, and read the audit log.
package operator
