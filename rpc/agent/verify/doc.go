// Package verify lets a program that uses the agent check that its seat is genuine, without trusting the
// agent. The program sends a nonce from [proof.NewNonce] with its checkout, and passes the response to
// [Program.Checkout]. Once an hour, it sends a new nonce with a renewal, and passes that response to
// [Program.Renewal]. Both methods return errors of type [*lease.Refusal].
//
// A borrowed seat is used offline, so its proof does not cover the nonce. Its expiry is checked against the
// caller's clock, and the program must trust the agent that no other program is using the seat.
package verify
