package debuglog

import (
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/codepage"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const morningTimestamp = " 8:00:00 (lmgrd) TIMESTAMP 2/10/2025\n"

func TestRequestsForUnsupportedFeaturesAreNotCountedAsUnmetDemand(t *testing.T) {
	s := newSite(t, march)
	s.importLogs(Options{}, morningTimestamp+` 8:25:00 (acme) UNSUPPORTED: "cad" (PORT_AT_HOST_PLUS   ) eve@ws5  (License server system does not support this feature. (-18,327))
 9:00:00 (acme) OUT: "cad" ann@ws1
10:00:00 (acme) IN: "cad" ann@ws1
`)
	s.wantSums("", "cad 1 60m 1 0/0")
	all := must(s.reports.Denials(t.Context(), &pb.DenialsRequest{})).Denials
	unmet := must(s.reports.Denials(t.Context(), &pb.DenialsRequest{OnlyTrue: true})).Denials
	s.want("1 no_feature 0", len(all), all[0].Reason, len(unmet))
	totals := must(s.reports.Denials(t.Context(), &pb.DenialsRequest{Totals: true})).Totals.ByFeature
	s.want("1 acme 0", len(totals), totals[0].Vendor, totals[0].TrueDenials)
}

func TestUpgradeLinesInADebugLogChangeTheSeatCountOfACheckout(t *testing.T) {
	s := newSite(t, march)
	summary := s.importLogs(Options{}, morningTimestamp+` 9:00:00 (acme) OUT: "cores" hal@n4  (4 licenses)
10:00:00 (acme) UPGRADE: "cores" hal@n4  (4->12 licenses)
10:00:00 (acme) UPGRADE: "mesh" hal@n4  (1->2 licenses)
12:00:00 (acme) IN: "cores" hal@n4  (12 licenses)
12:00:00 (acme) IN: "mesh" hal@n4  (2 licenses)
`)
	s.wantSums("", "cores 2 1680m 12 0/0, mesh 1 360m 2 0/0")
	s.want("0 1", summary.NotUnderstood, summary.Vendors[0].Earlier)
}

func TestImportReportsUnrecognizedUsageLinesInADebugLog(t *testing.T) {
	summary := newSite(t, march).importLogs(Options{}, mondayLog+`23:10:00 (acme) TRANSFER: "cad" ann@ws1
23:20:00 (acme) WARNING: "cad" expires soon
23:30:00 (acme) UPGRADE: "cad" ann@ws1
`)
	if summary.NotUnderstood != 2 || !strings.Contains(summary.Examples[0].Text, "TRANSFER") {
		t.Errorf("not understood: %v", summary.Examples)
	}
}

const cyrillicLog = morningTimestamp + ` 9:00:00 (acme) OUT: "cad" Иван@ws1
 9:00:00 (acme) OUT: "cad" Олег@ws1
10:00:00 (acme) IN: "cad" Олег@ws1
11:00:00 (acme) IN: "cad" Иван@ws1
`

func TestUserNamesInAnUnknownCodePageStayDistinct(t *testing.T) {
	s := newSite(t, march)
	s.importLogs(Options{}, must(charmap.Windows1251.NewEncoder().String(cyrillicLog)))
	s.wantSums("user", "Èâàí 1 120m 1 0/0, Îëåã 1 60m 1 0/0")

	// Windows-1252 has no character for the first byte of these names in Shift JIS.
	s = newSite(t, march)
	s.importLogs(Options{}, strings.NewReplacer("Иван", "\x8d\xb2", "Олег", "\x8f\xb2").Replace(cyrillicLog))
	s.wantSums("user", "%8D%B2 1 120m 1 0/0, %8F%B2 1 60m 1 0/0")
}

func TestImportRejectsRlmLogsAsUnsupported(t *testing.T) {
	s := newSite(t, march)
	for _, log := range []string{
		"RLM Report Log Format 0, version 14.1, authenticated\nSTART lic1 02/10/2025 08:00\n",
		"02/10 08:00 (rlm) RLM License Server Version 14.1BL3\n",
		"02/10 08:05 (acme) OUT: cad v1.0 by ann@ws1\n",
	} {
		if _, err := s.tryImport(Options{}, s.write("rlm.log", log)); err == nil || !strings.Contains(err.Error(), "RLM") {
			t.Errorf("%q: %v", log, err)
		}
	}
}

func TestNamesAreDecodedWithTheGivenCodePage(t *testing.T) {
	for codePage, name := range map[string]string{"cp1251": "Иван", "GBK": "张伟", "cp932": "山田　", "cp949": "김민수", "cp1252": "Jürgen"} {
		s := newSite(t, march)
		e := must(codepage.Parse(codePage))
		line := " 9:00:00 (acme) OUT: \"cad\" " + name + "@ws1\n"
		// The second client sends its name in UTF-8.
		log := morningTimestamp + must(e.NewEncoder().String(line)) + line + "10:00:00 (lmgrd) x\n"
		s.want("1", s.importLogs(Options{DryRun: true}, log).UnknownEncoding)
		s.want("0", s.importLogs(Options{Encoding: e}, log).UnknownEncoding)
		s.wantSums("user", strings.TrimSpace(name)+" 2 120m 2 0/0")
	}
	for _, name := range []string{"klingon", "utf-16le", "iso-2022-kr"} {
		if _, err := codepage.Parse(name); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}
