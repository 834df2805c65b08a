// Package proof lets a program verify that its vendor licensed its seat, even though the customer runs the
// cluster and decides which signing keys it trusts.
//
// The program embeds the vendor's public key and sends a nonce with its request. The cluster responds with a
// statement and the signed licenses that the statement refers to. The statement is a compact JWS signed with
// the cluster key (EdDSA; RFC 7515, RFC 8037). A Verifier checks this chain of trust:
//
//	vendor's key → license → cluster key → statement → nonce and lease
//
// A seat is genuine if its number does not exceed the total seats of the pool's vendor-signed
// entitlements. Other entitlements in the pool are ignored, and each serial is counted once. If the
// seat costs license tokens or belongs to a suite, the same check applies to the pool of those tokens
// or suite seats.
//
// The program has to trust the cluster on two points: that each seat number has only one holder, and
// which entitlements form a pool. docs/security.md describes the consequences. To detect cloned
// clusters, the program keeps a Mark, which records the cluster's last known log position.
//
// Dates are checked against the cluster's calendar. License expiry is also checked against the caller's clock,
// which may be ahead by up to ClockLeeway.
package proof
