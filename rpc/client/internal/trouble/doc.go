// Package trouble sorts what gRPC says of a connection that failed, and words it for people.
// gRPC hands on the text of the cause only, so texts are compared here and nowhere else.
package trouble
