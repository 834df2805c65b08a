// Package access implements access tokens, their roles and the table that stores them. The package is separate from
// the licensing rules because it does not deal with seats. The package is deterministic, so it reads no clock, does no
// I/O and generates no random numbers. Callers pass in the time and a token's random bytes.
//
// Terms:
//
//	token   the credential that a caller presents: "skt_", an ID, "_" and a secret of 32 random bytes
//	ID      the public name of a token, used in lists, audit logs and revocations
//	digest  the SHA-256 of the whole token text
//	role    a set of permissions; package rpc defines which calls each role may make
//	scoped  a token that names a tenant or a user can act only for that tenant or user
//
// Only a token's hash is replicated and stored, so a log, snapshot or backup contains no usable access token. The
// secret is long and random, so a slow password hash would add load without adding security.
//
// A Table is immutable. Each change returns a new table, so readers need no lock and a snapshot needs no copy.
package access
