// Package signin implements single sign-on (SSO) with OpenID Connect. It uses the authorization code flow with PKCE,
// state and nonce.
//
// A sign-in produces an ordinary access token that expires and carries the user's name. Every node therefore accepts
// it, it works with forwarding, it appears in the audit log, and an admin can revoke it. The provider's own tokens
// never reach the browser. Only the browser keeps state between the start and the finish of a sign-in, so different
// nodes may serve the two calls.
package signin
