package root_test

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
)

func TestRootHelpStartsWithTheCommonCommands(t *testing.T) {
	_, help, _ := clitest.Run(t, nil, "--help")
	var names []string
	for _, m := range regexp.MustCompile(`(?m)^  ([a-z-]+) +[A-Z]`).FindAllStringSubmatch(help, -1) {
		names = append(names, m[1])
	}
	for _, name := range []string{"connect", "run", "status", "demo", "init", "license"} {
		if !slices.Contains(names[:10], name) {
			t.Errorf("%s is not among the first commands %q", name, names[:10])
		}
	}
	_, forUsers, _ := strings.Cut(help, "For users:")
	forUsers, _, _ = strings.Cut(forUsers, "\n\n")
	for _, name := range []string{"connect", "run", "preview", "denials", "borrow", "return"} {
		if !strings.Contains(forUsers, "\n  "+name+" ") {
			t.Errorf("%s is not among a user's commands:%s", name, forUsers)
		}
	}
	_, ungrouped, _ := strings.Cut(help, "Additional Commands:\n")
	ungrouped, _, _ = strings.Cut(ungrouped, "\n\n")
	if lines := strings.Split(ungrouped, "\n"); len(lines) != 3 {
		t.Errorf("only completion, help and version belong to no group, but the help lists:\n%s", ungrouped)
	}
}

func TestHelpOnClusterHealthListsAllDiagnosticCommands(t *testing.T) {
	_, help, _ := clitest.Run(t, nil, "help", "cluster-health")
	for _, name := range []string{"status", "health", "doctor", "members", "top", "operator raft list-peers", "operator autopilot state"} {
		if !strings.Contains(help, "\n    "+name+"  ") {
			t.Errorf("%s is missing in:\n%s", name, help)
		}
	}
}

func TestExampleLicenseInTheHelpTextCanBeSignedUnchanged(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "acme")
	clitest.Run(t, nil, "license", "keygen", "acme", "--out", keys)
	for _, command := range []string{"license", "license sign"} {
		_, help, _ := clitest.Run(t, nil, strings.Fields(command+" --help")...)
		document := regexp.MustCompile(`(?m)^ *seatkeeper-license/1\n( .*\n|\n)*`).FindString(help)
		code, _, stderr := clitest.Run(t, nil, "license", "sign", clitest.WriteFile(t, "acme.txt", document), "--key", keys+".signer.key")
		if code != 0 {
			t.Errorf("%s --help: %s%s", command, stderr, document)
		}
	}
}

func TestCommonUsageErrorsIncludeASuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"leases cad":          "--feature",
		"status cad":          "seatkeeper leases --feature",
		"denials carl":        "--user",
		"token create ann":    "--user",
		"usage cad":           "--feature",
		"usage renwal":        "did you mean renewal?",
		"server node.yaml":    "--config",
		"policy show lab":     "--tenant",
		"bench cad":           `unknown command "cad"`,
		"revoke 101":          "did you mean kill or borrow revoke or token revoke?",
		"usage export":        "-o csv",
		"login":               "seatkeeper connect STRING",
		"invite ann":          "seatkeeper connection-string --new-token --user NAME",
		"user add --name ann": "seatkeeper token revoke --user NAME",
		"open":                "/ui/",
		"dashboard":           "/ui/",
		"help dashboard":      "/ui/",
		"report":              "seatkeeper usage",
		"who":                 "seatkeeper leases",
		"why cad":             "seatkeeper denials",
		"wait cad":            "--wait",
		"reserve cad":         "seatkeeper policy",
		"renew cad":           "seatkeeper license apply",
		"release 101":         "seatkeeper kill",
	} {
		if code, _, stderr := clitest.Run(t, nil, strings.Fields(line)...); code != cli.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d, stderr %q; want a usage error with %q", line, code, stderr, want)
		}
	}
}

func TestExtraArgumentIsNotReportedAsAnUnknownCommand(t *testing.T) {
	eachCommand(func(cmd *cobra.Command, _ []string) {
		if err := cmd.ValidateArgs([]string{"cad"}); err != nil && !cmd.HasSubCommands() && strings.Contains(err.Error(), "unknown command") {
			t.Errorf("%s cad: %v", cmd.CommandPath(), err)
		}
	})
}

func TestRootHelpListsTheMirrorForLicenseAdministrators(t *testing.T) {
	_, help, _ := clitest.Run(t, nil, "--help")
	_, group, _ := strings.Cut(help, "For license administrators:")
	group, _, _ = strings.Cut(group, "\n\n")
	if !strings.Contains(group, "\n  mirror ") {
		t.Errorf("the commands for license administrators are:%s", group)
	}
}
