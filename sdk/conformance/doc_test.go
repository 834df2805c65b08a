// Package conformance_test installs the packages that "make sdk" builds and runs the same
// scenarios with each of them against real servers. Run it with "make sdk-test".
//
// Each language has a test program, called its driver. The driver's arguments are the options vendor_key, proxy, variant,
// vendor_defined and display, of which the last four may be empty. It opens a session, reads lines "COMMAND FEATURE" and
// responds to each with a line: "ok", a value, or "REASON: message".
//
//	take, queue        check out, without and with waiting
//	cancel             queue, read one more line, then cancel as the language does
//	renew, borrow, return, checkin, valid, remaining
//	show               lease id, fencing token, borrowed, customer and expiry year of a valid seat
//	terms              vendor/variant/expiry year/attribute "Cores", or "none" in place of the attribute
//	tuned              check out in a second session, which sets booking_optional, the mark file "marks"
//	                   and the options for heartbeats and retries
//	keep               check out in a second session, which sets reacquire and the connection file
//	                   "connection.txt" but no user, and subscribe to the seat's changes
//	licensed           check out in a new session, whose license_path is "licénses 李"
//	machine            whether the seat comes from a machine license
//	code               this machine's code for the vendor that is named in place of the feature
//	heard              "lost" or "valid", whichever the last notification about that seat said
//	await, reacquiring whether the seat is valid after waiting for it, and whether it is being reacquired
//	active             report activity for the seat of the last "keep", and then do what "await" does
//	interrupt          wait for the seat and then renew it, and interrupt each call as the language does;
//	                   drivers that know this command give the second session a timeout of an hour
//	lose               wait until the seat is lost
//	runtime            the major version of .NET
//	sigterm            in .NET, register a handler that does what follows: "observe" or "cancel" the signal
//	strain             stress the parts of the language's runtime that the library could interfere with
//
// At the end of its input, a language's test program exits without closing its session or seats.
package conformance_test
