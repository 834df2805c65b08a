package check_test

import (
	"go/ast"
	"regexp"
	"testing"
)

// threatTests pairs each threat in docs/reference/security.md with a test that fails without the defense.
var threatTests = []struct{ test, threat string }{
	{"TestPrintedSeatsAreNotGenuineOnARealServer", "A customer signs their own license, possibly to add seats to a genuine pool"},
	{"TestNoChangedProofIsAccepted", "A proof is modified, replayed or taken from another client"},
	{"TestClusterThatLiesIsNotBelieved", "One license is installed on two clusters"},
	{"TestBorrowedSeatHasTheSameChain", "A borrowed seat is forged"},
	{"TestABorrowedSeatMustNotOutlastTheLinesThatBackIt", "A borrowed seat outlasts its license"},
	{"TestTheSignedLeaseTimeBindsWhateverTheServerSays", "A policy or server lengthens leases, so that programs keep running after their leases are revoked"},
	{"TestAFinalFileCannotBeUndone", "A customer applies an old file to undo a downgrade or revocation, or keeps a program running after its license has expired"},
	{"TestLeasesEndAtExpiryUnlessARenewalCoversThem", "A customer applies an old file to undo a downgrade or revocation, or keeps a program running after its license has expired"},
	{"TestCopiesOfOneDataDirectoryAreNoticed", "A data directory is copied or rolled back"},

	{"TestOnePortServesGRPCAndJSONOverTLS", "An attacker reads or modifies network traffic"},
	{"TestServerReachableByOthersNeedsInsecure", "A server is exposed without protection by mistake"},
	{"TestNodesReplicateOverTLSAndStrangersStayOut", "An attacker poses as a Raft peer"},
	{"TestNodesOfAnotherClusterNameOrKeyStayOut", "An attacker poses as a gossip peer"},
	{"TestARetiredNodeStaysOutUntilItIsAdmitted", "A host that was taken out of service keeps running or comes back"},
	{"TestARetiredNodeGetsNoTicketKeys", "A host that was taken out of service keeps running or comes back"},
	{"TestConnectionsAreClosedWhenTheirCAIsRemoved", "A stolen or compromised node keeps its connections after the CA was rotated"},
	{"TestAPIConnectionsAreClosedWhenTheirCAIsRemoved", "A stolen or compromised node keeps its connections after the CA was rotated"},
	{"TestConnectionErrorsNameTheSettingsOfTheProgram", "A workstation is lured to another server, which collects its access token"},
	{"TestJoinRefusesBadTokens", "A join token is stolen, or a new node is lured into another cluster"},
	{"TestClusterWithTLSEverywhereRotatesCertificatesAndLosesItsLeader", "A certificate expires or is leaked"},
	{"TestRedirectToAnUnknownAddressIsNotFollowed", "A malicious redirect steals an access token"},
	{"TestAForwardedCallIsThatOfItsCaller", "A caller hides its identity behind a node that forwards its request"},
	{"TestAddressRulesSeeTheClientBehindATrustedProxy", "A client forges its address to bypass a policy rule, or to appear in `access.networks`"},
	{"TestANetworkIsThatOfTheRealClient", "A client forges its address to bypass a policy rule, or to appear in `access.networks`"},
	{"TestOnlyClientsMayUseTLS12", "An attacker reads or modifies network traffic"},
	{"TestNoCallShowsAClientAnotherUser", "A user reads another user's leases, queue entries or denials"},
	{"TestAListedNetworkUsesSeatsWithoutAToken", "A caller in a listed network claims a user's name, or tries to administer the cluster"},
	{"TestOnlyNodesGetTheTicketKeys", "An attacker asks a node for its TLS session ticket keys"},

	{"TestStreamsAreJudgedToo", "A request has a missing, wrong, expired or revoked access token"},
	{"TestRolesMayDoWhatTheTableSays", "A caller exceeds the permissions of its role"},
	{"TestWhatTheProviderDoesNotVouchForGetsNoToken", "An SSO sign-in is forged, or injected into another person's browser"},
	{"TestNoRouteLeadsToAnotherTenant", "A caller accesses another tenant"},
	{"TestABoundTokenSeesAndChangesOnlyItsVendor", "A vendor reads another vendor's usage, or removes its licenses"},
	{"TestCertificateHoldsAClientToItsUser", "A caller checks out seats under another user's name"},
	{"TestWrongSecretIsForbidden", "A session id or lease id is stolen"},
	{"TestWhatIsStolenForgedOrReplayedChangesNothing", "A request is replayed, or a license is modified"},
	{"TestTokensAreKnownAfterARestartWithoutAMajority", "A node restarts without a quorum"},
	{"TestRestoreOfABackupBringsNoRevokedTokenBack", "A backup contains an access token that has since been revoked"},
	{"TestOnlySessionsFromBeforeAuthenticationAreExempt", "A client omits its revoked access token to keep its seats"},
	{"TestLostAdminTokenIsReplacedByWhoHasTheMachine", "A remote attacker runs `acl bootstrap --reset`"},
	{"TestARevokedTokenWaitsForNothing", "A long-running request outlives its access token"},
	{"TestProfilesAskForAnOperator", "A caller misuses the profiling endpoints or the live log"},
	{"TestAgentServesCallersOfEachKind", "A local user takes another user's seats through the agent, or floods the agent"},

	{"TestFloodsOfEveryPortCostBoundedMemoryAndNobodyElseATurn", "An attacker sends floods, malformed data, huge requests or very slow requests"},
	{"TestInventedTenantsDoNotSlowAKnownOne", "An attacker invents tenant names to get more capacity"},
	{"TestRefusedSessionsOfATenantAreBounded", "An attacker creates many sessions with checkouts that are refused"},
	{"TestConnectionsAreCapped", "An attacker opens many connections and leaves them unused"},
	{"TestPeersAtTheRaftPortAreCapped", "An attacker floods the Raft port"},
	{"TestGossipPortsDropWhatIsTooMuch", "An attacker floods the gossip port"},

	{"TestTokensGuardAClusterThroughTheLossOfItsLeader", "An attacker reads access tokens from a log, a backup or a disk"},
	{"TestOneCheckoutIsOneTraceFromTheClientToTheStateMachine", "Traces leak secrets"},
	{"TestWhatLooksLikeASecretIsTakenOut", "A support bundle leaks secrets"},
	{"TestARecordIsPrivateAndSurvives", "A local user reads session secrets from the agent's state directory"},
	{"TestNoFileTurnsTextIntoMarkup", "A user or host name injects HTML or a spreadsheet formula"},
	{"TestNamesStayTextInASpreadsheet", "A user or host name injects HTML or a spreadsheet formula"},
	{"TestACommandGetsTheNoticeAsDataAndNoSecret", "A user or host name injects shell commands into `notify.command`"},
	{"TestChatExamplesDisplayTheTextUnchanged", "A user or host name injects JSON or a chat mention into a webhook"},
}

func TestEveryDocumentedThreatHasATest(t *testing.T) {
	exists := map[string]bool{}
	for _, s := range sources(t) {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && s.test {
				exists[f.Name.Name] = true
			}
		}
	}
	tested := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^\| ([^|]+) \|`).FindAllStringSubmatch(documents(t)["docs/reference/security.md"], -1) {
		tested[m[1]] = m[1] == "Threat" // the table header needs no test
	}
	for _, x := range threatTests {
		if !exists[x.test] {
			t.Errorf("threatTests names %s, which does not exist", x.test)
		}
		if _, listed := tested[x.threat]; !listed {
			t.Errorf("docs/reference/security.md has no row %q: update threatTests", x.threat)
		}
		tested[x.threat] = true
	}
	for threat, ok := range tested {
		if !ok {
			t.Errorf("docs/reference/security.md lists %q without a test: add one to threatTests", threat)
		}
	}
}
