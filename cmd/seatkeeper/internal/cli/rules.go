package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seatkeeper/seatkeeper/lease/timetext"
)

// ApplyRules makes every command in the tree use or refuse its explicit input. Call it once the tree is complete.
func ApplyRules(cmd *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			if _, done := f.Value.(*checkedValue); !done {
				f.Value = &checkedValue{Value: f.Value, flag: f}
			}
			if f.DefValue == "0s" || f.DefValue == "[]" { // the help recognizes these as "no default" only for its own types
				f.DefValue = ""
			}
		})
	}
	check := cmd.Args
	if check == nil {
		check = cobra.NoArgs
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if !Wrapper.Of(cmd) && slices.ContainsFunc(args, isBlank) {
			return Usagef("an argument is empty, perhaps because a shell variable is not set: give a value, or omit the argument")
		}
		err := check(cmd, args)
		if err != nil && strings.Contains(err.Error(), " arg(s)") { // cobra's message does not say what is expected
			return Usagef("wrong number of arguments: the usage is `%s`", cmd.Use)
		}
		return err
	}
	for _, sub := range cmd.Commands() {
		ApplyRules(sub)
	}
}

const isEmpty = " is empty, perhaps because a shell variable is not set: give a value, or omit the flag"

// isBlank reports whether s is empty, or is a comma-separated list with no elements.
func isBlank(s string) bool { return strings.Trim(s, ", \t\r\n") == "" }

// checkedValue applies the rules for all flags before it passes a value on.
type checkedValue struct {
	pflag.Value
	flag  *pflag.Flag
	given *string // the value from an earlier occurrence of the flag
}

// flagError is a complete message about a flag's value.
type flagError struct{ error }

func (v *checkedValue) has(t FlagTrait) bool { return v.flag.Annotations[string(t)] != nil }

func (v *checkedValue) Set(s string) error {
	refuse := func(format string, args ...any) error {
		return flagError{fmt.Errorf("--"+v.flag.Name+format, args...)}
	}
	_, isList := v.Value.(pflag.SliceValue)
	switch {
	case v.given != nil && *v.given != s && !isList:
		return refuse(" was given twice with different values: give it only once")
	case v.has(FreeText):
	case isBlank(s) && !v.has(Clearable):
		return refuse(isEmpty)
	case s == "-" && !v.has(Stdio) && !v.has(InputPath):
		return refuse(` cannot be "-", because this flag does not use standard input or output`)
	}
	v.given = new(s)
	if v.Type() == "duration" {
		d, err := timetext.ParseDuration(s)
		if err != nil {
			return refuse(": %w", err)
		}
		s = d.String()
	}
	return v.Value.Set(s)
}

// connectionFlags are the global flags that say how to reach the cluster.
var connectionFlags = []string{"addr", "cacert", "client-cert", "client-key", "proxy"}

// errOffline marks a flag that only causes a warning. See Offline.
var errOffline = errors.New("it does not contact the cluster")

// WhyUnused returns the reason why a command has no use for a global flag, or nil if the command uses the flag.
func WhyUnused(cmd *cobra.Command, name string) error {
	local := Offline.Of(cmd) || LocalNode.Of(cmd)
	switch connection := slices.Contains(connectionFlags, name); {
	case name == "tenant" && !PerTenant.Of(cmd):
		return errors.New("it cannot be limited to one tenant")
	case name == "config" && NoConfig.Of(cmd):
		return errors.New("it does not read a config file")
	case name == "timeout" && (local && !LocalRequest.Of(cmd) || OwnTimeouts.Of(cmd)):
		return errors.New("it has no adjustable timeout")
	case name == "json" && TextOnly.Of(cmd):
		return errors.New("it prints only text")
	case connection && LocalNode.Of(cmd):
		return errors.New("it acts only on this host")
	case connection && Offline.Of(cmd):
		return errOffline
	}
	return nil
}

// checkGlobalFlags refuses the global flags that the command would ignore. It also replaces "-" in InputPath flags.
func (a *App) checkGlobalFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Changed || err != nil {
			return
		}
		if f == cmd.Root().PersistentFlags().Lookup(f.Name) {
			if why := WhyUnused(cmd, f.Name); why == errOffline {
				a.Warnf("--%s has no effect on `%s`, because %v", f.Name, cmd.CommandPath(), why)
			} else if why != nil {
				err = Usagef("`%s` does not accept --%s, because %v: omit the flag", cmd.CommandPath(), f.Name, why)
				return
			}
		}
		if v, ok := f.Value.(*checkedValue); ok && v.has(InputPath) && v.String() == "-" {
			if Wrapper.Of(cmd) {
				err = Usagef(`--%s cannot be "-", because standard input belongs to the command that is run`, f.Name)
				return
			}
			var path string
			if path, err = a.InputPath("-", MaxSettingsInput); err == nil {
				err = v.Value.Set(path)
			}
		}
	})
	return err
}

// Needs returns a usage error if one of the flags was given although the condition is false. The text of what
// completes the sentence "--flag can be used only …".
func Needs(cmd *cobra.Command, condition bool, what string, flags ...string) error {
	for _, name := range flags {
		if !condition && cmd.Flags().Changed(name) {
			return Usagef("--%s can be used only %s", name, what)
		}
	}
	return nil
}

// NotZero returns a usage error if one of the flags was set to 0. Use it for flags where 0 would mean no restriction.
func NotZero(cmd *cobra.Command, flags ...string) error {
	for _, name := range flags {
		if f := cmd.Flag(name); f.Changed && (f.Value.String() == "0" || f.Value.String() == "0s") {
			return Usagef("--%s cannot be 0: give a positive value, or omit the flag", name)
		}
	}
	return nil
}

// ArgOrFlag stores the argument at index i, if there is one, in the variable of a flag that means the same. It returns
// a usage error if the flag was set to another value.
func ArgOrFlag(args []string, i int, flag string, value *string) error {
	if i >= len(args) {
		return nil
	}
	if *value != "" && *value != args[i] {
		return Usagef("the argument %s conflicts with --%s %s: give only one of them", args[i], flag, *value)
	}
	*value = args[i]
	return nil
}

// TenantFlag returns the value of --tenant, or "" if the flag was not given.
func (a *App) TenantFlag() string { return a.Flags["client.tenant"] }

// CheckTenantOf returns a usage error if --tenant contradicts the tenant that a file names.
func (a *App) CheckTenantOf(file, tenant string) error {
	if flag := a.TenantFlag(); flag != "" && tenant != "" && flag != tenant {
		return Usagef("%s is for tenant %s, but --tenant is %s: omit the flag, or use a file for that tenant; nothing changed", file, tenant, flag)
	}
	return nil
}
