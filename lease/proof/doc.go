// Package proof shows a program that its seat is one that its vendor licensed, although the customer
// runs the cluster and chooses whose licences it accepts.
//
// The program has the vendor's key built in and sends a nonce with its request. The cluster answers with
// a statement, a compact JWS signed by the cluster key (EdDSA; RFC 7515, RFC 8037), and with the signed
// licences that it names. A Verifier follows the chain:
//
//	vendor's key → licence → cluster key → statement → nonce and lease
//
// Its one rule: a seat is genuine if the lines that the vendor signed count up to its number. Other lines
// in its pool count nothing, and a serial counts once. The same must hold in the pool of tokens, or of
// the suite, that pays for the seat.
//
// That a number has one holder, and which lines form a pool, is the cluster's word: docs/security.md says what
// follows from that. A Mark notices copies of a cluster.
//
// Its clock assumption: dates are judged by the cluster's calendar, and the end of a licence also by the
// caller's clock, which may be ahead by ClockLeeway.
package proof
