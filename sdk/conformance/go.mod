// A module of its own, so that "go get" of the Go SDK does not fetch this folder.
module github.com/seatkeeper/seatkeeper/sdk/conformance

go 1.26.0
