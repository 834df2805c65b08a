// Package clienttest is a licence cluster for the tests of a program that embeds the SDK. It runs
// in the test's process, without ports, and on time that the test moves:
//
//	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
//		c.License("cad", 1)
//		lic, _ := client.Checkout(t.Context(), "cad", c.Option())
//		defer lic.Close()
//		c.Disconnect()
//		c.Advance(5 * time.Minute) // lic.Valid() is false now
//	})
//
// The SDK is the real one, and so are the rules, the licence files and the proofs. There are no
// access tokens, tenants or calls for operators.
//
// Its clock is that of testing/synctest: it moves only while all goroutines of the test wait for
// each other or for time, and they must have ended when the test returns. So close what you open.
package clienttest
