package main

import (
	"io"
	"log"

	"google.golang.org/grpc/grpclog"
)

// The library writes no logs, because standard error belongs to the program. The program may have reused its
// descriptor for a data file. If the descriptor is a broken pipe, Go would also terminate the process.
func init() {
	log.SetOutput(io.Discard)
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
}
