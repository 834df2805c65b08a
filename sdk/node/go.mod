// This is a separate module so that "go get" of the Go SDK does not download this directory.
module github.com/seatkeeper/seatkeeper/sdk/node

go 1.26.0
