package cli

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ConnectionFlags are the global flags that say how to reach the cluster.
var ConnectionFlags = []string{"addr", "cacert", "client-cert", "client-key", "proxy"}

// WhyUnused returns the reason why a command has no use for a global flag, or "" if the command uses the flag.
func WhyUnused(cmd *cobra.Command, name string) string {
	local := Offline.Of(cmd) || LocalNode.Of(cmd)
	switch connection := slices.Contains(ConnectionFlags, name); {
	case name == "tenant" && !PerTenant.Of(cmd):
		return "it cannot be limited to one tenant"
	case name == "config" && NoConfig.Of(cmd):
		return "it does not read a config file"
	case name == "timeout" && (local && !LocalRequest.Of(cmd) || OwnTimeouts.Of(cmd)):
		return "it has no adjustable timeout"
	case name == "json" && TextOnly.Of(cmd):
		return "it prints only text"
	case connection && LocalNode.Of(cmd):
		return "it acts only on this host"
	case connection && Offline.Of(cmd):
		return "it does not contact the cluster"
	}
	return ""
}

// dropUnusedFlags discards each global flag that is empty or that the command does not use, and prints a warning. It does
// not refuse them, because scripts pass the same global flags to every command. The exception is described at HighImpact.
func (a *App) dropUnusedFlags(cmd *cobra.Command) error {
	var given []*pflag.Flag
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && global.of(f) {
			given = append(given, f)
		}
	})
	for _, f := range given {
		why, empty := WhyUnused(cmd, f.Name), isEmptyFlag(cmd, f)
		essential := HighImpact.Of(cmd) && a.selectsTarget(f.Name)
		switch {
		case essential && why != "":
			return Usagef("`%s` does not accept --%s, because %s: omit the flag to act on all tenants", cmd.CommandPath(), f.Name, why)
		case essential && empty:
			return Usagef("--%s"+isEmpty, f.Name)
		case why != "":
			a.IgnoreFlags(cmd, why, f.Name)
		case empty:
			a.Warnf("--%s is empty, so it has no effect; perhaps a shell variable is not set", f.Name)
			a.unset(f)
		case f.Value.(*checkedValue).overridden:
			a.Warnf("--%s was given twice with different values, so only the last one applies", f.Name)
		}
	}
	return nil
}

// isEmptyFlag reports whether a global flag has an empty value that does not clear a setting.
func isEmptyFlag(cmd *cobra.Command, f *pflag.Flag) bool {
	// An empty tenant lets a scoped access token select its own tenant, which the Helm chart relies on for the gate.
	clears := Clearable.of(f) || f.Name == "tenant" && Service.Of(cmd)
	return !clears && f.Value.Type() == "string" && isBlank(f.Value.String())
}

// selectsTarget reports whether a global flag decides which tenant or cluster the command acts on.
func (a *App) selectsTarget(name string) bool {
	clusterNamed := !isBlank(a.Flags["client.addr"]) || !isBlank(a.ConfigFile)
	return name == "tenant" || (name == "addr" || name == "config") && !clusterNamed
}

// IgnoreFlags discards those of the named global flags that were given, and prints a warning for each. The text of why
// completes the sentence "--flag has no effect, because …".
func (a *App) IgnoreFlags(cmd *cobra.Command, why string, names ...string) {
	for _, name := range names {
		if f := cmd.Root().PersistentFlags().Lookup(name); f.Changed {
			a.Warnf("--%s has no effect on `%s`, because %s", name, cmd.CommandPath(), why)
			a.unset(f)
		}
	}
}

// unset undoes a global flag.
func (a *App) unset(f *pflag.Flag) {
	f.Changed = false
	if setting, ok := f.Value.(*checkedValue).Value.(*SettingFlag); ok {
		delete(a.Flags, setting.Key)
	}
	switch f.Name {
	case "config":
		a.ConfigFile = ""
	case "timeout":
		a.Timeout = 0
	}
}
