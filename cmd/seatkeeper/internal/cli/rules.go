package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seatkeeper/seatkeeper/internal/timetext"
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
		switch { // cobra's messages do not say what is expected
		case err == nil:
		case strings.Contains(err.Error(), " arg(s)"):
			return Usagef("wrong number of arguments: the usage is `%s`", cmd.Use)
		case strings.HasPrefix(err.Error(), "unknown command") && !meantAsCommand(cmd, args[0]):
			return strayArgument(cmd)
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
	flag       *pflag.Flag
	given      *string // the value from an earlier occurrence of the flag
	overridden bool    // a global flag was given again with another value
}

// flagError is a complete message about a flag's value.
type flagError struct{ error }

func (v *checkedValue) Set(s string) error {
	refuse := func(format string, args ...any) error {
		return flagError{fmt.Errorf("--"+v.flag.Name+format, args...)}
	}
	_, isList := v.Value.(pflag.SliceValue)
	if v.given != nil && *v.given != s && !isList {
		if !global.of(v.flag) {
			return refuse(" was given twice with different values: give it only once")
		}
		v.overridden = true
	}
	switch {
	case FreeText.of(v.flag), global.of(v.flag):
	case isBlank(s) && !Clearable.of(v.flag):
		return refuse(isEmpty)
	case s == "-" && !Stdio.of(v.flag) && !InputPath.of(v.flag):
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

// replaceStdinPaths replaces "-" in InputPath flags with the path of a copy of standard input.
func (a *App) replaceStdinPaths(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if err != nil || !f.Changed || !InputPath.of(f) || f.Value.String() != "-" {
			return
		}
		if Wrapper.Of(cmd) {
			err = Usagef(`--%s cannot be "-", because standard input belongs to the command that is run`, f.Name)
			return
		}
		var path string
		if path, err = a.InputPath("-", MaxSettingsInput); err == nil {
			err = f.Value.(*checkedValue).Value.Set(path)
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

// CheckTenantOf returns a usage error if --tenant contradicts the tenant that a file names. It is for commands that
// would change that tenant's licenses or policy.
func (a *App) CheckTenantOf(file, tenant string) error {
	if a.contradictsTenantFlag(tenant) {
		return Usagef("%s is for tenant %s, but --tenant is %s: omit the flag, or use a file for that tenant; nothing changed", file, tenant, a.TenantFlag())
	}
	return nil
}

// WarnOfOtherTenant prints a warning if --tenant contradicts the tenant that another input names.
func (a *App) WarnOfOtherTenant(input, tenant string) {
	if a.contradictsTenantFlag(tenant) {
		a.Warnf("%s is for tenant %s, although --tenant is %s", input, tenant, a.TenantFlag())
	}
}

func (a *App) contradictsTenantFlag(tenant string) bool {
	return a.TenantFlag() != "" && tenant != "" && a.TenantFlag() != tenant
}
