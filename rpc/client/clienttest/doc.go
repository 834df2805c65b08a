// Package clienttest provides an in-memory license cluster for testing programs that use the Go SDK. The
// cluster runs in the test process, opens no ports, and uses a simulated clock that the test advances:
//
//	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
//		c.License("cad", 1)
//		lic, _ := client.Checkout(t.Context(), "cad", c.Option())
//		defer lic.Close()
//		c.Disconnect()
//		c.Advance(5 * time.Minute) // lic.Valid() is now false
//	})
//
// Tests use the real SDK, licensing rules, license files and proofs. The cluster does not support access
// tokens, tenants or administrative requests.
//
// The clock comes from [testing/synctest]. The simulated clock advances only while all goroutines of the test are
// blocked on each other or on timers. All goroutines must exit before the test returns, so close every lease and client
// that you open.
package clienttest
