// This program is built against the SDK of a release. It verifies a checkout and a borrowed seat of cad
// with its vendor's key. Its arguments are an address, the key and a directory.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

func main() {
	ctx, dir := context.Background(), os.Args[3]
	cfg := client.Config{Addresses: []string{os.Args[1]}, VendorKeys: []string{os.Args[2]}, MarkFile: filepath.Join(dir, "clusters.json")}
	lic, err := client.Checkout(ctx, "cad", client.WithConfig(cfg), client.WithSession(client.SessionConfig{BorrowFolder: dir}))
	must(err)
	fmt.Println("valid:", lic.Valid(), "for", lic.Remaining().Round(time.Minute))
	must(lic.Close())

	c, err := client.New(cfg)
	must(err)
	seat, err := c.Borrow(ctx, client.BorrowConfig{Item: client.Item{Feature: "cad"}, For: time.Hour, Folder: dir})
	must(err)
	fmt.Println("borrowed:", seat.Valid())
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
