// Package e2e contains the end-to-end tests, which start seatkeeper as real processes.
//
// The test binary is also the program under test. TestMain copies the test binary to a directory in PATH and names the
// copy seatkeeper. Run the tests with "make test-e2e".
package e2e
