// Package debuglog reads FlexNet debug logs and sends their checkouts and denials to a cluster's usage history. Import
// does that once for a set of files, and Follow keeps doing it for a file that grows.
//
// A line passes through four stages: line.go parses its text, clock.go gives it a date, daemon.go pairs it with the other
// lines of its vendor daemon, and upload.go sends the result unless the cluster already has that period. Memory depends on
// how many checkouts are open at once, and not on the length of the log.
package debuglog
