// Package verify is for a program behind the agent that must not take a socket's word for its
// seat. The program sends a nonce (proof.NewNonce) with its checkout, and once an hour with a
// renewal, and hands the answers to Checkout and Renewal. Their errors are *lease.Refusal.
//
// A borrowed seat has no fresh proof. It is judged by the caller's clock, and that one program
// uses it at a time is the agent's word.
package verify
