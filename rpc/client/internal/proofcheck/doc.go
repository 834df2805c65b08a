// Package proofcheck implements the client side of license proofs. The package creates the nonce for a request and
// verifies the signed proof in the response. To detect a copied or rolled-back cluster, it also saves the latest Raft
// log position of each cluster, which is called the cluster's mark. The verification rules are in package lease/proof.
//
// Responses can arrive out of order. The log position in a response is therefore compared with the position that was
// known when the request was sent.
package proofcheck
