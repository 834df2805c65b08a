// Package admin implements the commands for cluster administrators. They manage leases, licenses, policies, tenants,
// access tokens, members, backups and certificates.
package admin
