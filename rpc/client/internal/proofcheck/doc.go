// Package proofcheck implements the client side of license proofs. It creates the challenge for a request,
// verifies the proof in the response, and stores each cluster's latest log position (its mark) across runs to
// detect forks. The verification rules are in package lease/proof.
//
// Responses can arrive out of order, so each response is compared with the marks as they were before its
// request was sent.
package proofcheck
