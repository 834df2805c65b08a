package backups

import (
	"strings"
	"testing"
)

func TestRestoreConfirmationWarnsThatLicensesAndPoliciesAreReplaced(t *testing.T) {
	const want = "will replace the state of all tenants, including their licenses and policies"
	if got := restorePrompt; !strings.Contains(got, want) {
		t.Errorf("got %q, want it to contain %q", got, want)
	}
}
