// This program is built against the SDK of a release. It checks out one seat of the feature in its first argument,
// verifies it with the key in its second one, and prints the license's ID or the reason of the error.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

func main() {
	lic, err := client.Checkout(context.Background(), os.Args[1], client.WithVendorKeys(os.Args[2]))
	if err != nil {
		fmt.Print(client.ReasonOf(err))
		return
	}
	defer lic.Close()
	fmt.Print(lic.License().ID)
}
