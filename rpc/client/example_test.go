package client_test

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// This example is a complete license check. It connects to the cluster that SEATKEEPER_ADDR names.
func Example() {
	const vendorKey = "YOUR_PUBLIC_KEY" // from "seatkeeper license keygen"
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	lic, err := client.Checkout(ctx, "cad", client.WithVendorKeys(vendorKey), client.WithApplication("cad"), client.WithReacquire())
	if err != nil {
		log.Fatal("no license: ", err)
	}
	defer lic.Close()
	for ctx.Err() == nil && lic.WaitValid(ctx) == nil {
		work(ctx)
	}
}

func work(context.Context) {}
