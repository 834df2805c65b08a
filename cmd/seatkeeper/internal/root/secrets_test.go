package root_test

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
)

func TestErrorsFindingsLogsAndBundlesHideEveryKindOfSecret(t *testing.T) {
	const secret = "5ec2e75ec2e75ec2e75ec2e7"
	const invalidAddress = "ftp://a" // no command connects to it
	for _, text := range []string{"skt_" + secret, "skj_" + secret, "skc_" + secret} {
		shown := map[string]string{}
		run := func(name string, env map[string]string, args ...string) {
			_, stdout, stderr := clitest.Run(t, env, append(args, "--addr", invalidAddress)...)
			shown[name] = stdout + stderr
		}
		run("error", map[string]string{"SEATKEEPER_TOKEN_FILE": text}, "status")
		run("lmutil", map[string]string{"SEATKEEPER_TOKEN_FILE": text}, "lmutil", "lmstat")
		run("finding", nil, "doctor", text)

		var findings doctor.Findings
		findings.Fail("address", text, "", "")
		shown["node of a finding"] = findings.List[0].Node

		var warning, log strings.Builder
		(&cli.App{Stderr: &warning}).Warnf("cannot read %s", text)
		shown["warning"] = warning.String()
		cli.AgentLogger("json", &log, nil).Warn("failed", "file", text)
		shown["log"] = log.String()

		bundle := doctor.NewBundle()
		bundle.Add("log.txt", []byte(text))
		shown["bundle"] = string(bundle.Files["log.txt"])

		for name, output := range shown {
			if strings.Contains(output, secret) || !strings.Contains(output, text[:4]+"(hidden)") {
				t.Errorf("%s: %s", name, output)
			}
		}
	}
}
