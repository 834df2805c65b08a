// Package admin implements the commands for cluster administrators. The commands manage leases, licenses, policies,
// tenants, access tokens, members, backups and certificates.
package admin
