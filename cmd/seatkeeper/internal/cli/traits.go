package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Trait describes how a command treats the global flags. A command without traits connects to the cluster, acts on all
// tenants, and therefore ignores --tenant. An ignored flag causes a warning.
type Trait string

const (
	// PerTenant commands use --tenant.
	PerTenant Trait = "per-tenant"
	// TakesSeats commands never fall back to a node's admin.yaml, so that no program runs with an admin token by accident.
	TakesSeats Trait = "takes-seats"
	// Query commands change nothing. They fail quickly if every address refuses the connection.
	Query Trait = "query"
	// HighImpact commands revoke seats, grant access or replace state. They refuse an unused or empty flag that selects
	// the tenant or the cluster, because ignoring it would change something that the user did not ask for.
	HighImpact Trait = "high-impact"
	// Offline commands do not contact the cluster, and ignore connection flags such as --addr.
	Offline Trait = "offline"
	// LocalNode commands run or inspect nodes on this host, and ignore connection flags.
	LocalNode Trait = "local-node"
	// LocalRequest commands are Offline or LocalNode commands that send a request to this host, and accept --timeout.
	LocalRequest Trait = "local-request"
	// OwnTimeouts commands ignore --timeout.
	OwnTimeouts Trait = "own-timeouts"
	// OwnSettings commands load the config file themselves, or not at all.
	OwnSettings Trait = "own-settings"
	// NoConfig commands ignore --config.
	NoConfig Trait = "no-config"
	// Service commands print only a log. For them, -o json selects the JSON log format.
	Service Trait = "service"
	// LongRunning commands keep working if their standard error is closed or blocked.
	LongRunning Trait = "long-running"
	// TextOnly commands ignore -o and --json.
	TextOnly Trait = "text-only"
	// Wrapper commands pass their arguments and standard input on to another program.
	Wrapper Trait = "wrapper"
)

// Traits returns the annotations of a command that has the given traits.
func Traits(traits ...Trait) map[string]string {
	annotations := map[string]string{}
	for _, t := range traits {
		annotations[string(t)] = "true"
	}
	return annotations
}

// Of reports whether a command has the trait.
func (t Trait) Of(cmd *cobra.Command) bool { return cmd.Annotations[string(t)] != "" }

// FlagTrait exempts a flag from one of the rules in rules.go.
type FlagTrait string

const (
	// FreeText flags may be empty or "-", because neither value makes the command affect more than was intended.
	FreeText FlagTrait = "free-text"
	// Clearable flags may be empty, which clears a setting from the environment or the config file.
	Clearable FlagTrait = "clearable"
	// Stdio flags name a file, and their command treats "-" as standard input or output.
	Stdio FlagTrait = "stdio"
	// InputPath flags name a file that is opened by its path. The value "-" is replaced with a copy of standard input.
	InputPath FlagTrait = "input-path"
	// global flags follow the rules in unusedflags.go.
	global FlagTrait = "global"
	// SelectsConnection marks a --vendor flag that makes the command prefer the vendor's saved connection.
	SelectsConnection FlagTrait = "selects-connection"
)

func (t FlagTrait) of(f *pflag.Flag) bool { return f.Annotations[string(t)] != nil }

// Mark gives the trait to flags of the command.
func (t FlagTrait) Mark(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		f := cmd.Flag(name)
		if f.Annotations == nil {
			f.Annotations = map[string][]string{}
		}
		f.Annotations[string(t)] = []string{"true"}
	}
}
