// Package proofcheck is a client's side of proofs: it makes the challenge for a request, opens the
// answer, and remembers across runs how far each cluster has come. The rules are in lease/proof.
//
// Its one rule: an answer is compared with the marks from before its request was sent, because
// answers overtake each other.
package proofcheck
