package rpc

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestQueueIsListedByVendorAndByTheLicenseTokensThatWouldPay(t *testing.T) {
	s := startPreviewSite(t)
	s.send("/v1/licenses", s.file("default", 2, "\nfeature: cam\nversion: 1\nserial: c1\ncount: 9\nexpiry: never\ntokens: 2 of render\n"))
	s.apply(lease.InstallLicense{License: lease.License{ID: "Z", Vendor: "zeta", Tenant: lease.DefaultTenant,
		Entitlements: []lease.Entitlement{{Feature: "render", Version: "2", Serial: "z1", Count: 1, Profile: lease.DefaultProfile}}}})
	s.start(0, "one", "two", "three")
	for user, item := range map[string]lease.Item{
		"any":   {Feature: "render"},
		"acme":  {Feature: "render", Accept: lease.Accept{Keys: "acme"}},
		"newer": {Feature: "render", Version: "2"},
		"pays":  {Feature: "cam"},
	} {
		ref := lease.SessionRef{Digest: lease.SecretDigest{1}, Incarnation: 1}
		copy(ref.ID[:], user)
		item.Count = 1
		s.apply(lease.Checkout{Tenant: lease.DefaultTenant, Session: ref, Principal: lease.Principal{User: user}, Items: []lease.Item{item}, Wait: time.Hour})
	}

	for query, want := range map[string]string{
		"feature=render":                                "acme any newer",
		"feature=render&vendor=acme":                    "acme any",
		"feature=render&vendor=acme&include_drawn=true": "acme any pays",
		"feature=render&vendor=zeta&include_drawn=true": "any newer",
		"vendor=acme":                                   "acme any pays",
		"include_drawn=true":                            "acme any newer pays",
	} {
		text := s.get(t, "/v1/queue?"+query).text
		var listed []string
		for _, user := range []string{"acme", "any", "newer", "pays"} {
			if regexp.MustCompile(`"user": *"` + user + `"`).MatchString(text) {
				listed = append(listed, user)
			}
		}
		wantText(t, query, strings.Join(listed, " "), want)
	}
}
