package root_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
)

// eachCommand builds a new tree of the CLI's commands, and calls visit for every runnable command, including the hidden ones.
func eachCommand(visit func(cmd *cobra.Command, path []string)) {
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Runnable() {
			visit(cmd, strings.Fields(cmd.CommandPath())[1:])
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(root.Command(&cli.App{}))
}

// parse runs the flag parsing and validation that all commands share. It neither checks the number of arguments nor runs the
// command.
func parse(path []string, args ...string) (code int, stderr string) {
	var errOut bytes.Buffer
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: &errOut, LookupEnv: clitest.NoEnv}
	tree := root.Command(a)
	cmd, _, _ := tree.Find(path)
	cmd.Args, cmd.PreRunE, cmd.DisableFlagParsing = cobra.ArbitraryArgs, nil, false
	cmd.RunE = func(*cobra.Command, []string) error { return nil }
	cmd.Flags().VisitAll(func(f *pflag.Flag) { delete(f.Annotations, cobra.BashCompOneRequiredFlag) })
	return a.RunLine(context.Background(), tree, slices.Concat(path, args)), errOut.String()
}

// mayBeEmpty maps each flag that accepts an empty value to the commands in which it does. "*" stands for all commands.
var mayBeEmpty = map[string]string{
	"description": "*", "search": "*", "instance-id": "*",
	"audit-log": "server", "output": "debug", "display": "*", "vendor-defined": "*", "booking": "checkout preview run",
	"user": "run checkout preview", "project": "run checkout preview", "host": "run checkout preview agent",
	"socket": "agent", "socket-mode": "agent", "socket-group": "agent", "listen": "agent", "token-file": "agent", "state-dir": "agent", "on-exit": "agent",
}

func TestEveryFlagHandlesEmptyRepeatedAndDurationValuesConsistently(t *testing.T) {
	twoValues := map[string][2]string{"bool": {"true", "false"}, "boolfunc": {"true", "false"}, "duration": {"1s", "2s"}}
	eachCommand(func(cmd *cobra.Command, path []string) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !cmd.HasParent() {
				return // skip the root command's global flags, which follow different rules
			}
			flag := "--" + f.Name + "="
			refused := func(why string, args ...string) {
				if code, stderr := parse(path, args...); code != cli.ExitUsage || !strings.Contains(stderr, why) {
					t.Errorf("%s %q: exit code %d, stderr %q; want a usage error with %q", cmd.CommandPath(), args, code, stderr, why)
				}
			}
			if allowed := mayBeEmpty[f.Name]; allowed != "*" && !slices.Contains(strings.Fields(allowed), path[0]) {
				refused("is empty", flag)
			} else if code, stderr := parse(path, flag); code != 0 {
				t.Errorf("%s %s: %s", cmd.CommandPath(), flag, stderr)
			}
			if kind := f.Value.Type(); !strings.HasSuffix(kind, "Slice") && !strings.HasSuffix(kind, "Array") {
				values, ok := twoValues[kind]
				if !ok {
					values = [2]string{"1", "2"}
				}
				refused("given twice", flag+values[0], flag+values[1])
			}
			if f.Value.Type() == "duration" {
				if code, stderr := parse(path, flag+"1d"); code != 0 {
					t.Errorf("%s %s1d: %s", cmd.CommandPath(), flag, stderr)
				}
			}
		})
	})
}

func TestEveryCommandRefusesEmptyArgumentsAndHasExamples(t *testing.T) {
	eachCommand(func(cmd *cobra.Command, path []string) {
		if !cli.Wrapper.Of(cmd) {
			if code, _, stderr := clitest.Run(t, nil, append(path, "--", "")...); code != cli.ExitUsage || !strings.Contains(stderr, "empty") {
				t.Errorf("%s with an empty argument: exit code %d, stderr %q", cmd.CommandPath(), code, stderr)
			}
		}
		if cmd.Hidden {
			return
		}
		if _, help, _ := clitest.Run(t, nil, append([]string{"help"}, path...)...); !strings.Contains(help, "\nExamples:\n  ") {
			t.Errorf("the help of %s has no examples", cmd.CommandPath())
		}
	})
}

func TestEveryCommandSupportsTheJSONFlagOrWarnsThatItIgnoresIt(t *testing.T) {
	var ignoring []string
	eachCommand(func(cmd *cobra.Command, path []string) {
		if _, stderr := parse(path, "--json"); stderr != "" && !cmd.Hidden && path[0] != "completion" {
			ignoring = append(ignoring, strings.Join(path, " "))
		}
	})
	if want := []string{"demo", "lmutil", "top"}; !slices.Equal(ignoring, want) {
		t.Errorf("%q ignore --json, want %q", ignoring, want)
	}
}

// tenantArgs gives arguments for the commands that send --tenant to the cluster with their first requests. FILE is an
// empty policy, DIR is an empty directory, and CSV is a list of products.
var tenantArgs = map[string]string{
	"booking cancel": "j", "booking create": "j cad --for 1m", "booking extend": "j --for 1m", "booking list": "",
	"borrow": "cad --for 1h --folder DIR", "borrow revoke": "101", "checkin": "--session " + someSession, "checkout": "cad",
	"changes": "", "denials": "", "free": "cad", "kill": "101", "leases": "", "license list": "", "license remove": "x", "license request": "",
	"lmutil": "lmstat -a", "mirror list": "", "mirror remove": "old", "operator lift-fence": "--yes", "operator upgrade": "", "plan": "cad",
	"policy apply": "FILE", "policy check": "FILE", "policy show": "", "preview": "cad", "queue": "", "queue cancel": "101",
	"renew": "--session " + someSession, "run": "cad --borrow-folder DIR -- hostname", "status": "", "tenant show": "beta",
	"token create": "--role viewer", "token revoke": "--user ann", "usage": "", "verify": "1 --token 1",
	"price list": "", "price remove": "cad", "price set": "cad 1", "usage renewal": "",
	"usage imports list": "", "usage imports remove": "1",
	"price products": "", "price remove-product": "cad", "price import": "CSV",
	"gate orphans":     "--name farm --server http://kubernetes.invalid",
	"scheduler prolog": "custom j ann cad --features cad", "scheduler epilog": "custom j", "scheduler extend": "custom", "scheduler free": "custom cad",
}

const someSession = "00112233445566778899aabbccddeeff"

// tenantUsedOtherwise lists the commands that are exempt from the check that --tenant reaches the mock server. They use the flag
// only locally, as a filter or a check, or they cannot run without a real cluster or terminal.
var tenantUsedOtherwise = []string{
	"agent", "bench aggressors", "bench cycle", "bench fleet", "bench heartbeat", "borrow list", "borrow renew", "borrow verify",
	"config show", "connection-string", "debug bundle", "doctor", "gate kubernetes", "license apply", "license import", "mirror", "return", "token list", "top",
	"usage import", "scheduler sync", "mirror check",
}

func TestNoCommandSilentlyIgnoresTheTenantFlag(t *testing.T) {
	eachCommand(func(cmd *cobra.Command, path []string) {
		name := strings.Join(path, " ")
		args, sent := tenantArgs[name]
		code, stderr := parse(path, "--tenant", "beta")
		switch {
		case sent:
			if !sendsTenant(t, path, args) {
				t.Errorf("%s does not send the tenant to the cluster", name)
			}
		case slices.Contains(tenantUsedOtherwise, name), name == "help":
			if code != 0 || stderr != "" {
				t.Errorf("%s: %s", name, stderr)
			}
		case !strings.Contains(stderr, "cannot be limited to one tenant"):
			t.Errorf("%s accepts --tenant, but nothing shows that it uses the flag", cmd.CommandPath())
		}
	})
}

// sendsTenant runs a command with --tenant beta, and reports whether a request contained the tenant.
func sendsTenant(t *testing.T, path []string, args string) bool {
	args = strings.NewReplacer("FILE", clitest.WriteFile(t, "policy.yaml", "{}"), "DIR", t.TempDir(),
		"CSV", clitest.WriteFile(t, "products.csv", "product,seats\ncad,1\n")).Replace(args)
	_, _, sent := runRefused(t, slices.Concat(path, []string{"--tenant", "beta"}, strings.Fields(args)))
	return sent
}

// runRefused runs a command line against a server that refuses every request. It reports whether a request contained the tenant
// name "beta".
func runRefused(t *testing.T, args []string) (code int, stderr string, sent bool) {
	ctx, seen := context.WithCancel(t.Context())
	defer seen()
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		var request emptypb.Empty // decoding into Empty keeps every field of any request as an unknown field
		if stream.RecvMsg(&request) == nil {
			if wire, _ := proto.Marshal(&request); bytes.Contains(wire, []byte("beta")) {
				seen()
			}
		}
		return clitest.ProblemError(codes.PermissionDenied, "forbidden", "refused by the test")
	}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	env := map[string]string{"SEATKEEPER_ADDR": listener.Addr().String(), "SEATKEEPER_SESSION_SECRET": someSession}
	code, _, stderr = clitest.Run(t, env, args...)
	return code, stderr, ctx.Err() != nil
}
