// A vendor's program as it was written for the SDK of the first release. Never change it.
package main

import (
	"context"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	ctx := context.Background()
	lic, err := client.Checkout(ctx, "cad:1.0", client.WithApplication("cad"), client.WithWait(time.Minute))
	must(err)
	must(lic.Session().Renew(ctx))
	fmt.Println(lic.Feature(), lic.Valid())
	_, err = lic.Session().Checkout(ctx, client.Item{Feature: "none"})
	fmt.Println(client.ReasonOf(err))

	seat, err := lic.Borrow(ctx, time.Hour, "")
	must(err)
	seat.Release()
	must(lic.CheckIn(ctx))
	folder, err := client.BorrowFolder()
	must(err)
	seat, err = client.FindBorrowed(folder, client.Item{Feature: "cad"}, client.Here(""))
	must(err)
	fmt.Println(seat.Valid())
	c, err := client.FromEnv()
	must(err)
	must(c.RenewBorrowed(ctx, seat, 2*time.Hour))
	must(c.ReturnBorrowed(ctx, seat))
	must(c.Close(ctx))
}
