// Command core is the Go part of libseatkeeper, and is built as a C archive. The Go part maps numeric handles to the
// sessions and leases of the Go SDK, and contains no licensing logic. The C part in ../src passes all calls to the Go
// part from one dedicated thread. ../include/seatkeeper.h documents the calls.
package main

func main() {}
