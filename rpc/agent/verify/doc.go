// Package verify lets a program that uses the agent check that its seat is genuine, without trusting the agent. The
// program sends a nonce from [proof.NewNonce] with its checkout, and passes the response to [Program.Checkout]. Once an
// hour, the program sends a new nonce with a renewal, and passes the response to [Program.Renewal]. Both methods return
// errors of type [*lease.Refusal].
//
// A borrowed seat is used offline, so its proof does not cover the nonce. The expiry of a borrowed seat is checked
// against the local clock. Only the agent can tell whether another program is using the same borrowed seat, so the
// program has to trust the agent on that point.
package verify
