// Package offline verifies borrow tokens and returns their claims. Programs use it when they cannot reach the
// cluster, and the cluster uses it when a client presents a borrow token.
//
// A borrow token is a compact JWS signed with EdDSA (RFC 7515, RFC 8037). It has standard JWT claims (RFC 7519)
// and some that are specific to Seatkeeper. The cluster publishes the public keys as a JWK set (RFC 7517) at
// /.well-known/jwks.json.
//
// A borrow token is valid only if its signature is correct, its validity period includes the current time, and its
// rightful holder presents it. Tokens that name any algorithm other than EdDSA are rejected, so a sender cannot choose
// how a token is verified.
//
// The caller supplies the current time. A user who sets the clock back can extend a borrow token's life;
// docs/reference/security.md describes the countermeasures.
package offline
