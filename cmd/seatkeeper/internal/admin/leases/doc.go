// Package leases implements the "leases" and "kill" commands, which list and revoke leases.
package leases
