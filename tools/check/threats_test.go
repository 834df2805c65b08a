package check_test

import (
	"go/ast"
	"regexp"
	"testing"
)

// threatPages have the tables of threats. The manual has only the table on license enforcement.
var threatPages = []string{"contributing/threats.md", "docs/reference/security.md"}

// threatTests pairs each threat in threatPages with a test that fails without the defense.
var threatTests = []struct{ test, threat string }{
	{"TestSignedResponsesLetAProgramDetectAForgedLicense", "A customer signs their own license, possibly to add seats to a genuine pool"},
	{"TestReleaseWithAWrongSecretRevealsNothingAndProposesNoCommand", "A caller without a valid access token releases the seats of others"},
	{"TestVerifierRejectsEveryModifiedProof", "A proof is modified, replayed or taken from another client"},
	{"TestVerifierRejectsFalseStatementsSignedByTheCluster", "One license is installed on two clusters"},
	{"TestEverySingleByteChangeInvalidatesAMachineLicense", "A machine license is edited, or copied to another machine"},
	{"TestMachineLicenseIsValidOnlyOnItsMachines", "A machine license is edited, or copied to another machine"},
	{"TestServerRefusesAMachineLicense", "A machine license is served as floating seats"},
	{"TestVerifierRejectsASeatOfAMachineLicense", "A machine license is served as floating seats"},
	{"TestBorrowedSeatIsVerifiedAgainstTheVendorsLicense", "A borrowed seat is forged"},
	{"TestBorrowedSeatMustNotOutlastItsLicenseEntries", "A borrowed seat outlasts its license"},
	{"TestClientCapsTheTTLAtTheMaximumInTheSignedLicense", "A policy or server lengthens leases, so that programs keep running after their leases are revoked"},
	{"TestLicenseMarkedIrreversibleCannotBeReplacedByAnOlderIssue", "A customer applies an old file to undo a downgrade or revocation, or keeps a program running after its license has expired"},
	{"TestLeasesSetToEndAtLicenseExpirySurviveIfARenewalCoversThem", "A customer applies an old file to undo a downgrade or revocation, or keeps a program running after its license has expired"},
	{"TestSignedResponsesLetAProgramDetectAClonedCluster", "A data directory is copied or rolled back"},

	{"TestOnePortServesGRPCAndJSONOverTLS", "An attacker reads or modifies network traffic"},
	{"TestAccessTokenGoesToAPlainTextClusterOnlyIfTheAddressSaysHTTP", "An attacker reads or modifies network traffic"},
	{"TestNodeWithoutTLSRequiresTheInsecureSetting", "A server is exposed without protection by mistake"},
	{"TestNodesReplicateOverTLSAndRejectUntrustedPeers", "An attacker poses as a Raft peer"},
	{"TestNodeWithAnotherClusterNameOrGossipKeyCannotJoin", "An attacker poses as a gossip peer"},
	{"TestRetiredNodeCannotRejoinUntilAnOperatorReadmitsIt", "A host that was taken out of service keeps running or comes back"},
	{"TestRetiredNodeGetsNoTLSTicketKeys", "A host that was taken out of service keeps running or comes back"},
	{"TestConnectionsAreClosedWhenTheirCAIsRemoved", "A stolen or compromised node keeps its connections after the CA was rotated"},
	{"TestAPIConnectionsAreClosedWhenTheirCAIsRemoved", "A stolen or compromised node keeps its connections after the CA was rotated"},
	{"TestConnectionErrorsNameEnvVarsWithTheVendorPrefix", "A workstation is lured to another server, which collects its access token"},
	{"TestJoinCommandRejectsInvalidJoinTokens", "A join token is stolen, or a new node is lured into another cluster"},
	{"TestTLSClusterSurvivesCertificateRotationAndLeaderKill", "A certificate expires or is leaked"},
	{"TestRedirectToAnUnknownAddressIsNotFollowed", "A malicious redirect steals an access token"},
	{"TestForwardedCallIsAttributedToTheOriginalCaller", "A caller hides its identity behind a node that forwards its request"},
	{"TestIPAddressRulesUseTheAddressOfTheClientBehindATrustedProxy", "A client forges its address to bypass a policy rule, or to appear in `access.networks`"},
	{"TestTrustedNetworkIsMatchedByTheRealClientAddressNotASpoofedOne", "A client forges its address to bypass a policy rule, or to appear in `access.networks`"},
	{"TestClientsMayUseTLS12ButNodesMustUseTLS13", "An attacker reads or modifies network traffic"},
	{"TestNoMethodRevealsOtherUsersToAClient", "A user reads another user's leases, queue entries or denials"},
	{"TestClientInATrustedNetworkCanUseSeatsWithoutAnAccessToken", "A caller in a listed network claims a user's name, or tries to administer the cluster"},
	{"TestOnlyNodesGetTheTLSTicketKeys", "An attacker asks a node for its TLS session ticket keys"},

	{"TestStreamingCallsAreAuthorized", "A request has a missing, wrong, expired or revoked access token"},
	{"TestEachRoleCanCallExactlyTheAPIMethodsThatItIsGranted", "A caller exceeds the permissions of its role"},
	{"TestInvalidOrUnauthorizedIDTokenGetsNoAccessToken", "An SSO sign-in is forged, or injected into another person's browser"},
	{"TestTenantScopedTokenCannotReachAnotherTenantOnAnyRoute", "A caller accesses another tenant"},
	{"TestVendorScopedTokenCannotReadOrChangeDataOfAnotherVendor", "A vendor reads another vendor's usage, or removes its licenses"},
	{"TestClientCanCheckOutOnlyForTheUserNamedInItsCertificate", "A caller checks out seats under another user's name"},
	{"TestWrongSessionSecretIsRefusedAsForbidden", "A session id or lease id is stolen"},
	{"TestStolenForgedOrReplayedCredentialsChangeNothing", "A request is replayed, or a license is modified"},
	{"TestAccessTokensAreEnforcedAfterRestartWithoutQuorum", "A node restarts without a quorum"},
	{"TestBackupRestoreDoesNotReviveRevokedAccessTokens", "A backup contains an access token that has since been revoked"},
	{"TestOnlySessionsThatPredateAuthenticationAreExemptFromIt", "A client omits its revoked access token to keep its seats"},
	{"TestAdminTokenResetRequiresLeaderDataDirectory", "A remote attacker runs `acl bootstrap --reset`"},
	{"TestWaitingCheckoutFailsIfItsAccessTokenIsRevoked", "A long-running request outlives its access token"},
	{"TestRuntimeProfilingRequiresTheOperatorOrAdminRole", "A caller misuses the profiling endpoints or the live log"},
	{"TestAgentHoldsAndReleasesSeatsForItsHTTPClients", "A local user takes another user's seats through the agent, or floods the agent"},

	{"TestLeaderServesClientsWithBoundedMemoryDuringATrafficFlood", "An attacker sends floods, malformed data, huge requests or very slow requests"},
	{"TestFloodOfExpensiveRequestsUsesBoundedMemoryAndSparesOtherTenants", "An attacker sends small requests that are expensive to decode"},
	{"TestFloodOfStalledCallsOnEveryRouteUsesBoundedMemoryAndSparesOthers", "An attacker leaves requests unfinished or responses unread"},
	{"TestUnknownTenantsDoNotSlowDownAKnownTenant", "An attacker invents tenant names to get more capacity"},
	{"TestLedgerStoresALimitedNumberOfSessionsThatNeverGotASeat", "An attacker creates many sessions with checkouts that are refused"},
	{"TestConnectionLimitEvictsTheOldestUnusedConnection", "An attacker opens many connections and leaves them unused"},
	{"TestRaftPortLimitsTheNumberOfPeerConnections", "An attacker floods the Raft port"},
	{"TestGossipPortsEnforceSizeRateAndConnectionLimits", "An attacker floods the gossip port"},

	{"TestAccessTokensAreEnforcedAcrossLeaderKill", "An attacker reads access tokens from a log, a backup or a disk"},
	{"TestCheckoutProducesOneTraceFromClientToStateMachine", "Traces leak secrets"},
	{"TestSupportBundleRedactsSecrets", "A support bundle leaks secrets"},
	{"TestErrorsFindingsLogsAndBundlesHideEveryKindOfSecret", "An error quotes a secret that was put in the wrong setting"},
	{"TestAccessTokenPassedAsANameIsNeverProposed", "A caller passes a secret as a user, project, feature or other name"},
	{"TestFileBecomesPrivateIfACommandWritesASecretToIt", "A local user reads a secret from a file to which a command's output was redirected"},
	{"TestMkdirAllProtectsOnlyTheDefaultDirectories", "A local user on Windows reads state files or a saved connection"},
	{"TestSessionFileIsReadableOnlyByItsOwnerAndSurvivesReopeningTheStore", "A local user reads session secrets from the agent's state directory"},
	{"TestNoAssetTurnsStringsIntoHTMLOrCode", "A user or host name injects HTML or a spreadsheet formula"},
	{"TestCSVOutputPreventsSpreadsheetFormulaInjection", "A user or host name injects HTML or a spreadsheet formula"},
	{"TestNotifyCommandGetsTheMessageViaStdinAndEnvironmentButNoSecrets", "A user or host name injects shell commands into `notify.command`"},
	{"TestExampleChatTemplatesDisplayUntrustedTextLiterally", "A user or host name injects JSON or a chat mention into a webhook"},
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
	pages := documents(t)
	pageOf := map[string]string{}
	for _, page := range threatPages {
		for _, m := range regexp.MustCompile(`(?m)^\| ([^|]+) \|`).FindAllStringSubmatch(pages[page], -1) {
			pageOf[m[1]] = page
		}
	}
	tested := map[string]bool{"Threat": true} // the table header needs no test
	for _, x := range threatTests {
		if !exists[x.test] {
			t.Errorf("threatTests names %s, which does not exist", x.test)
		}
		if pageOf[x.threat] == "" {
			t.Errorf("none of %v has a row %q: update threatTests", threatPages, x.threat)
		}
		tested[x.threat] = true
	}
	for threat, page := range pageOf {
		if !tested[threat] {
			t.Errorf("%s lists %q without a test: add one to threatTests", page, threat)
		}
	}
}
