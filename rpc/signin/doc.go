// Package signin implements single sign-on (SSO) with OpenID Connect. It uses the authorization code flow with PKCE,
// state and nonce.
//
// A sign-in produces an ordinary access token that expires and carries the user's name. Like any other access token,
// this token works on every node and with forwarding, appears in the audit log, and can be revoked by an admin. The
// tokens that the identity provider issues never reach the browser. Only the browser keeps state between the start and
// the finish of a sign-in, so different nodes may serve the two calls.
package signin
