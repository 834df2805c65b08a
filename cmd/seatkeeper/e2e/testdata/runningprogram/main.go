// This program is built against the SDK of a release. It holds one seat of the feature in its first argument, and verifies
// it with the key in its second one. For each line of input, it sends a heartbeat and prints the lease's ID and fencing token,
// and the year in which the verified license expires. If it has no seat, it prints the reason instead.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

func main() {
	ctx := context.Background()
	lic, err := client.Checkout(ctx, os.Args[1], client.WithVendorKeys(os.Args[2]))
	if err != nil {
		fmt.Println(client.ReasonOf(err))
		return
	}
	defer lic.Close()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		_ = lic.Session().Renew(ctx) // Valid reports the result
		if lic.Valid() {
			fmt.Println(lic.ID(), lic.Token(), lic.License().Expires.Year())
		} else {
			fmt.Println(lic.Reason())
		}
	}
}
