package certs

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// CheckBegun returns an error while a node's files cannot be used and a certificate in them is not
// valid yet. Most likely the clock is behind.
func CheckBegun(cfg config.TLS, now time.Time) error {
	for _, c := range slices.Concat(ReadCertificates(cfg.Cert), ReadCertificates(cfg.CA)) {
		if !now.Before(c.NotBefore) {
			continue
		}
		if _, err := Open(cfg, hclog.NewNullLogger()); err != nil { // else it is the next CA, not yet needed
			return fmt.Errorf("the certificate of %q is valid from %s, and the clock says %s",
				c.Subject.CommonName, c.NotBefore.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
		}
	}
	return nil
}
