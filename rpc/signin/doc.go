// Package signin lets people in by OpenID Connect: the authorization code flow with PKCE, state and
// nonce.
//
// A sign-in ends in an ordinary access token that expires and carries the person's name. So every
// node knows it, it passes forwarding, it stands in the audit log, and an admin can revoke it. The
// provider's own tokens never reach the browser. Between start and finish only the browser keeps
// anything, so the two may be served by different nodes.
package signin
