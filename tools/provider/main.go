// Command provider runs ZITADEL's OpenID Connect provider on loopback, for the single sign-on tests. The provider
// prints its issuer URL, and accepts the client "seatkeeper" with the secret "secret".
//
//	provider USERS.json REDIRECT_URI...
package main

import (
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
)

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: provider USERS.json REDIRECT_URI...")
	}
	users, err := storage.StoreFromFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	// Browsers treat localhost as a different site from the nodes at 127.0.0.1.
	issuer := fmt.Sprintf("http://localhost:%d/", listener.Addr().(*net.TCPAddr).Port)
	storage.RegisterClients(storage.WebClient("seatkeeper", "secret", os.Args[2:]...))
	mux := http.NewServeMux()
	mux.Handle("/", exampleop.SetupServer(issuer, storage.NewStorage(users), slog.Default(), false))
	mux.HandleFunc("/favicon.ico", func(http.ResponseWriter, *http.Request) {}) // avoids a 404 error in the browser's console
	fmt.Println(issuer)
	log.Fatal(http.Serve(listener, mux))
}
