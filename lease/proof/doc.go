// Package proof lets a program verify that its seat comes from a license that the program's vendor signed. The check
// is needed because the customer runs the cluster and decides which signing keys the cluster trusts.
//
// The program embeds the vendor's public key and sends a nonce with its request. The cluster responds with a signed
// description of the leases (a statement) and the license files that provide the seats. The statement is a compact JWS
// signed with the cluster key (EdDSA; RFC 7515, RFC 8037). A Verifier checks this chain of trust:
//
//	vendor's key → license → cluster key → statement → nonce and lease
//
// A seat is genuine if its seat number is no higher than the number of seats that the vendor licensed for the pool.
// Entitlements that the vendor did not sign are ignored, and each serial number is counted once. If the seat costs
// license tokens or belongs to a suite, the same check applies to the pool of tokens or suite seats.
//
// The program has to trust the cluster to give each seat number to only one holder. The program must also trust the
// cluster's list of the entitlements in each pool. See docs/reference/security.md for the consequences. To detect cloned
// clusters, the program remembers the cluster's last known log position in a Mark.
//
// License dates are checked against the cluster's date. Expiry is also checked against the caller's clock, with a
// tolerance of ClockLeeway. docs/reference/proof-format.md lists every check for programs in other languages.
package proof
