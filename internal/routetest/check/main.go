// Check runs package routetest for the tests of the Helm chart, which are in another module. Its arguments are the cluster's URL, the
// CA's certificate, the API reference, and the admin token or an empty string.
package main

import (
	"log"
	"os"

	"github.com/seatkeeper/seatkeeper/internal/routetest"
)

func main() {
	cluster := routetest.Cluster{URL: os.Args[1], CAFile: os.Args[2], Reference: os.Args[3], AdminToken: os.Args[4]}
	if err := cluster.Check(); err != nil {
		log.Fatal(err)
	}
}
