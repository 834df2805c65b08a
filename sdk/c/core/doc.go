// Command core is the Go half of libseatkeeper, built as a C archive. It gives numbers to the
// sessions and leases of the Go SDK and decides nothing about seats. The C half in ../src hands it
// all calls from one thread of its own; ../include/seatkeeper.h says what they mean.
package main

func main() {}
