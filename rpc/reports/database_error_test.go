package reports

import (
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestDatabaseErrorIsLoggedAndReportedToTheCaller(t *testing.T) {
	s := newSite(t, 1)
	dir := t.TempDir()
	var log strings.Builder
	s.store = s.Open(history.Config{Dir: dir, Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
	must(s.api.Denials(t.Context(), &pb.DenialsRequest{}))
	db := must(sql.Open("sqlite", history.FileOf(dir, "c1")+"?_pragma=busy_timeout(60000)"))
	defer db.Close()
	must(db.Exec("DROP TABLE denial_rules"))
	_, err := s.api.Denials(t.Context(), &pb.DenialsRequest{})
	s.store.Close()
	if refusal, ok := errors.AsType[*lease.Refusal](err); !ok || refusal.Reason != lease.Overloaded || !strings.Contains(refusal.Message, "history database") {
		t.Errorf("the error is %v", err)
	}
	if !strings.Contains(log.String(), "denial_rules") {
		t.Errorf("the log is %q", log.String())
	}
}
