package doctor

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/porttest"
)

func TestDoctorAdvisesToConnectOnlyIfNoClusterIsConfigured(t *testing.T) {
	t.Parallel()
	for _, unconfigured := range []bool{true, false} {
		d := &Doctor{client: config.Client{Addr: porttest.Unused(t)}, defaultAddress: unconfigured}
		report := d.Examine(t.Context()).String()
		if strings.Contains(report, "seatkeeper connect") != unconfigured || strings.Contains(report, "systemctl") == unconfigured {
			t.Errorf("wrong advice for unconfigured = %t:\n%s", unconfigured, report)
		}
	}
}
