// Command core is the Go part of libseatkeeper, and is built as a C archive. It maps numeric handles to the
// sessions and leases of the Go SDK, and has no licensing logic of its own. The C part in ../src passes all
// calls to the Go part from one dedicated thread. ../include/seatkeeper.h documents the calls.
package main

func main() {}
