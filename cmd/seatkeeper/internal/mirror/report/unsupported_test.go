package report

import (
	"strings"
	"testing"
)

func TestParseRejectsReportsFromUnsupportedLicenseServers(t *testing.T) {
	for _, c := range []struct{ server, text string }{
		{"LM-X", "LM-X End-user Utility v5.4\n\nLM-X License Server on 6200@lic1:\nFeature: mesh Version: 21.0 Vendor: ACME\n2 of 10 license(s) used\n"},
		{"DSLS", "License Administration Tool Version 6.425.0 Built on Jun 1, 2022, 5:10:11 AM.\nadmin >\tSoftware version: 6.425.0\n"},
		{"DSLS", "Editor,EditorId,Feature,Model,Commercial Type,Max Release Number\n"},
		{"LS-DYNA", "Using user specified server 31010@lic1\n\nLICENSE INFORMATION\n"},
		{"LS-DYNA", "PROGRAM          EXPIRATION CPUS  USED   FREE    MAX | QUEUE\nMPPDYNA          12/30/2027          4     12     16 |     0\n"},
	} {
		for _, format := range []Format{Guess([]byte(c.text)), Lmstat, Rlmstat} {
			r, err := Parse(format, []byte(c.text), nil, now)
			if err == nil || !strings.Contains(err.Error(), "format of "+c.server+" is not supported") || len(r.Lines)+len(r.Pools) > 0 {
				t.Errorf("%s as %s: %v, %+v", c.server, format, err, r)
			}
		}
	}
	unknown := []byte("Some License Monitor 1.0\nfeature mesh: 2 of 10\n")
	if _, err := Parse(Guess(unknown), unknown, nil, now); err == nil || !strings.Contains(err.Error(), "not in a supported format") {
		t.Errorf("an unknown format: %v", err)
	}
	// A report in Seatkeeper's own list format may have been converted from the output of an unsupported license server. A
	// comment line that names that server must not cause an error.
	if _, err := Parse(List, []byte("# LM-X License Server on 6200@lic1:\nann ws mesh 2\n"), nil, now); err != nil {
		t.Error(err)
	}
}
