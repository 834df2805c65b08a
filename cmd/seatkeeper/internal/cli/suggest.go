package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/strictyaml"
)

// maxSuggestions limits the names in one suggestion.
const maxSuggestions = 3

// Similar returns the names that the user most likely meant by typed. Letter case is ignored.
func Similar(typed string, names []string) (best []string) {
	typed = strings.ToLower(typed)
	least := min(2, len(typed)-1) // the largest edit distance that still looks like a typing mistake
	for _, name := range names {
		lower := strings.ToLower(name)
		distance := least + 1
		if len(typed) <= len(lower)+2 { // a much longer word cannot be similar, and would be slow to compare
			distance = strictyaml.EditDistance(typed, lower)
		}
		if len(typed) > 2 && strings.HasPrefix(lower, typed) {
			distance = min(distance, 2)
		}
		if distance < least {
			least, best = distance, nil
		}
		if distance == least && !slices.Contains(best, name) {
			best = append(best, name)
		}
	}
	return best
}

// DidYouMean returns a question that suggests the names, to append to an error message. It returns "" for no names.
func DidYouMean(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return ": did you mean " + strings.Join(names[:min(len(names), maxSuggestions)], " or ") + "?"
}

// SuggestCommand returns advice about an unknown subcommand, to append to an error message. It returns "" if it has none.
func SuggestCommand(parent *cobra.Command, typed string) string {
	if advice := taskAdvice[parent.CommandPath()+" "+typed]; advice != "" {
		return ": " + advice
	}
	return DidYouMean(SimilarCommands(parent, typed))
}

// SimilarCommands returns the subcommands that the user may have meant by typed. It prefers synonyms, and commands of
// that name further down the tree, to similar spellings.
func SimilarCommands(parent *cobra.Command, typed string) (found []string) {
	var names []string
	for _, sub := range parent.Commands() {
		if slices.Contains(sub.SuggestFor, typed) {
			found = append(found, sub.Name())
		}
		if sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() {
			names = append(names, sub.Name())
		}
	}
	found = append(found, commandsNamed(parent, typed)...)
	if len(found) == 0 {
		found = Similar(typed, names)
	}
	return found
}

// commandsNamed returns the paths of the commands below parent that have the given name or alias.
func commandsNamed(parent *cobra.Command, name string) (paths []string) {
	for _, sub := range parent.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if sub.Name() == name || sub.HasAlias(name) {
			paths = append(paths, sub.Name())
		}
		for _, path := range commandsNamed(sub, name) {
			paths = append(paths, sub.Name()+" "+path)
		}
	}
	return paths
}

// subjectFlags name what a command acts on, so users often type their values as arguments. The most likely come first.
var subjectFlags = []string{"feature", "user", "host", "node", "name", "state", "session", "vendor", "id"}

// flagInUsage matches a flag with a value in the usage line of a command.
var flagInUsage = lazyregexp.New(`(--[a-z-]+) [A-Z]`)

// flagsForArgument returns the flags whose value the user may have given as an argument.
func flagsForArgument(cmd *cobra.Command) (flags []string) {
	add := func(flag string) {
		if !slices.Contains(flags, flag) && !cmd.Flags().Changed(strings.TrimPrefix(flag, "--")) {
			flags = append(flags, flag)
		}
	}
	for _, match := range flagInUsage().FindAllStringSubmatch(cmd.Use, -1) {
		add(match[1])
	}
	for _, name := range subjectFlags {
		if cmd.LocalNonPersistentFlags().Lookup(name) != nil {
			add("--" + name)
		}
	}
	if len(flags) == 0 && PerTenant.Of(cmd) && !cmd.HasSubCommands() {
		add("--tenant")
	}
	return flags[:min(len(flags), maxSuggestions)]
}

// meantAsCommand reports whether an argument that cmd does not take is more likely a subcommand than a flag's value.
func meantAsCommand(cmd *cobra.Command, arg string) bool {
	return cmd.HasAvailableSubCommands() && (SuggestCommand(cmd, arg) != "" || len(flagsForArgument(cmd)) == 0)
}

// strayArgument returns the error for a command that takes no arguments. It does not repeat the argument, which may be
// a secret.
func strayArgument(cmd *cobra.Command) error {
	advice := ""
	if flags := flagsForArgument(cmd); len(flags) > 0 {
		advice = ": give the value with " + strings.Join(flags, " or ")
	}
	advice += argumentAdvice[cmd.CommandPath()]
	return Usagef("`%s` takes no arguments%s%s", cmd.CommandPath(), advice, seeHelp(cmd))
}

func seeHelp(cmd *cobra.Command) string {
	return " (see seatkeeper help" + strings.TrimPrefix(cmd.CommandPath(), "seatkeeper") + ")"
}

// AsUsage converts a command-line parsing error into a usage error. The message suggests subcommands or flags with a
// similar name and points to the help.
func AsUsage(cmd *cobra.Command, err error) error {
	if _, ok := errors.AsType[*ExitError](err); ok {
		return err
	}
	if value, ok := errors.AsType[flagError](err); ok {
		return Usagef("%w", value.error)
	}
	suggestion := ""
	unknown, isUnknownFlag := errors.AsType[*pflag.NotExistError](err)
	if args := cmd.Flags().Args(); len(args) > 0 && cmd.HasAvailableSubCommands() && cmd.ValidateArgs(args) != nil && !strings.Contains(cmd.Use, " ") {
		// An unknown command is also the reason why its flags are unknown.
		err = fmt.Errorf("unknown command %q for %q", args[0], cmd.CommandPath())
		suggestion = SuggestCommand(cmd, args[0])
	} else if isUnknownFlag && unknown.GetSpecifiedName() == "token" {
		suggestion = ": set SEATKEEPER_TOKEN instead, because other users can see command-line arguments"
	} else if isUnknownFlag {
		suggestion = DidYouMean(SimilarFlags(cmd, unknown))
	}
	return Usagef("%w%s%s", err, suggestion, seeHelp(cmd))
}

// SimilarFlags returns the flags that the user may have meant by an unknown flag.
func SimilarFlags(cmd *cobra.Command, unknown *pflag.NotExistError) []string {
	typed := unknown.GetSpecifiedName()
	if rest := unknown.GetSpecifiedShortnames(); rest != "" { // perhaps a long flag with one dash
		typed, _, _ = strings.Cut(rest, "=")
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	similar := Similar(typed, names)
	if typed == "format" {
		similar = []string{"output"}
	}
	for i := range similar {
		similar[i] = "--" + similar[i]
	}
	return similar
}
