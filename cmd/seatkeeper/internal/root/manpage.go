package root

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// This file formats help texts as roff. The package cobra/doc is not used, because it links a Markdown parser and a YAML
// library that are initialized at the start of every command.

// writeManPages writes the man pages of a command and of its subcommands.
func writeManPages(dir string, cmd *cobra.Command, date time.Time) error {
	for _, sub := range documentedCommands(cmd) {
		if err := writeManPages(dir, sub, date); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, manName(cmd)+".1"), []byte(manPage(cmd, date)), 0o666)
}

// documentedCommands returns the subcommands that have a man page.
func documentedCommands(cmd *cobra.Command) (documented []*cobra.Command) {
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			documented = append(documented, sub)
		}
	}
	return documented
}

func manName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

func manPage(cmd *cobra.Command, date time.Time) string {
	cmd.InitDefaultHelpFlag()
	var page strings.Builder
	fmt.Fprintf(&page, ".nh\n.TH \"SEATKEEPER\" \"1\" \"%s\" \"Seatkeeper %s\" \"Seatkeeper\"\n", date.Format("Jan 2006"), cli.BuildVersion())
	section := func(title, body string) {
		if body != "" {
			fmt.Fprintf(&page, ".SH %s\n%s\n", title, body)
		}
	}
	section("NAME", manName(cmd)+" - "+roffText(cmd.Short))
	section("SYNOPSIS", roffBold(cmd.UseLine()))
	description := cmd.Long
	if description == "" {
		description = cmd.Short
	}
	section("DESCRIPTION", roffParagraphs(description))
	section("OPTIONS", roffFlags(cmd.NonInheritedFlags()))
	section("OPTIONS INHERITED FROM PARENT COMMANDS", roffFlags(cmd.InheritedFlags()))
	if cmd.Example != "" {
		section("EXAMPLE", roffExample(cmd.Example))
	}
	var related []string
	if cmd.HasParent() {
		related = append(related, roffBold(manName(cmd.Parent())+"(1)"))
	}
	for _, sub := range documentedCommands(cmd) {
		related = append(related, roffBold(manName(sub)+"(1)"))
	}
	section("SEE ALSO", strings.Join(related, ", "))
	return page.String()
}

// roffParagraphs formats a help text. An indented paragraph keeps its layout. The help of cobra's completion commands
// marks its headings with "####".
func roffParagraphs(text string) string {
	var blocks []string
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		paragraph = strings.Trim(paragraph, "\n")
		switch {
		case paragraph == "":
		case paragraph[0] == ' ' || paragraph[0] == '\t':
			blocks = append(blocks, ".PP", roffExample(unindent(paragraph)))
		case strings.HasPrefix(paragraph, "#### "):
			blocks = append(blocks, ".SS "+roffText(strings.TrimPrefix(paragraph, "#### ")))
		default:
			blocks = append(blocks, ".PP", roffText(paragraph))
		}
	}
	return strings.TrimPrefix(strings.Join(blocks, "\n"), ".PP\n")
}

// unindent removes the indentation of the first line from all lines.
func unindent(text string) string {
	indent := strings.TrimSuffix(text, strings.TrimLeft(text, " \t"))
	return strings.ReplaceAll("\n"+text, "\n"+indent, "\n")[1:]
}

func roffFlags(flags *pflag.FlagSet) string {
	var entries []string
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		names := roffBold("--" + f.Name)
		if f.Shorthand != "" {
			names = roffBold("-"+f.Shorthand) + ", " + names
		}
		value := "=" + f.DefValue
		if f.Value.Type() == "string" {
			value = "=" + strconv.Quote(f.DefValue)
		}
		if f.NoOptDefVal != "" {
			value = "[" + value + "]"
		}
		entries = append(entries, names+roffText(value+"\n\t"+f.Usage))
	})
	return strings.Join(entries, "\n.PP\n")
}

func roffBold(text string) string { return `\fB` + roffText(text) + `\fP` }

func roffExample(text string) string { return ".EX\n" + roffText(text) + "\n.EE" }

// roffText escapes backslashes, and the characters that would turn a line into a roff request.
func roffText(text string) string {
	escape := strings.NewReplacer(`\`, `\e`, "\n.", "\n\\&.", "\n'", "\n\\&'")
	return escape.Replace("\n" + text)[1:]
}
