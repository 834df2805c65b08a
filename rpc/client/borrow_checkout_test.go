package client_test

import (
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/client/clienttest"
)

func TestBorrowedSeatIsBoundToItsUserAndHostButNotToTheDNSDomain(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		on := func(user, host string) client.Option {
			var cfg client.SessionConfig
			cfg.Principal.User = user
			cfg.Principal.Host = host
			return client.Options(c.Option(), client.WithSession(cfg))
		}
		seat, err := mustCheckoutCAD(t, on("ann", "laptop.corp.example")).Borrow(t.Context(), time.Hour, c.SessionConfig().BorrowFolder)
		if err != nil {
			t.Fatal(err)
		}
		seat.Release()
		c.Disconnect()
		for want, option := range map[string]client.Option{
			"is bound to ann@laptop.corp.example, not to ann@desktop.local": on("ann", "desktop.local"),
			"belongs to another user than bob":                              on("bob", "laptop.local"),
			"belongs to tenant default, not to sales":                       client.Options(on("ann", "laptop"), client.WithConfig(client.Config{Tenant: "sales"})),
			"comes from another vendor or edition":                          client.Options(on("ann", "laptop"), client.WithVariant("pro")),
		} {
			if message := wantCheckoutError(t, client.ErrUnreachable, option); !strings.Contains(message, "the borrowed seat of cad "+want) {
				t.Errorf("%q does not say %q", message, want)
			}
		}
		if mustCheckoutCAD(t, on("ann", "laptop.local")).Borrowed() == nil {
			t.Error("the seat is not the borrowed one")
		}
	})
}
