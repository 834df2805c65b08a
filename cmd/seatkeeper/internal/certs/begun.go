package certs

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// CheckBegun returns an error if the node cannot use TLS because a certificate is not valid yet. A certificate usually
// appears not yet valid because the system clock is behind.
func CheckBegun(cfg config.TLS, now time.Time) error {
	for _, c := range slices.Concat(ReadCertificates(cfg.Cert), ReadCertificates(cfg.CA)) {
		if !now.Before(c.NotBefore) {
			continue
		}
		if _, err := Open(cfg, hclog.NewNullLogger()); err != nil { // if the TLS files load, the node does not need the future certificate yet
			return fmt.Errorf("the certificate of %q is not valid until %s, but the system clock reads %s",
				c.Subject.CommonName, c.NotBefore.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
		}
	}
	return nil
}
