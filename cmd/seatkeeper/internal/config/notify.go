package config

import "net/url"

// Notify sets the destination of notifications, which is either a webhook URL or a command. If neither is set,
// notifications are disabled.
type Notify struct {
	// URL receives each notification in a POST request. The setting is secret because the webhook URL of a chat
	// service acts as a password.
	URL string `yaml:"url" secret:"true"`
	// Command is run for each notification. The setting is secret because its arguments may contain a webhook URL.
	Command CommandLine `yaml:"command" secret:"true"`
}

// CommandLine is a program and its arguments. A command that is written as a single string is run by the shell.
type CommandLine []string

// UnmarshalYAML accepts a list or a string.
func (c *CommandLine) UnmarshalYAML(decode func(any) error) error {
	var line string
	if decode(&line) != nil {
		return decode((*[]string)(c))
	}
	*c = shellLine(line)
	return nil
}

func shellLine(line string) CommandLine {
	if line == "" {
		return nil
	}
	return CommandLine{"/bin/sh", "-c", line}
}

// Wanted reports whether a destination for notifications is configured.
func (n Notify) Wanted() bool { return n.URL != "" || len(n.Command) > 0 }

func (n Notify) validate(bad func(key, format string, args ...any)) {
	if u, err := url.Parse(n.URL); n.URL != "" && (err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https") {
		bad("notify.url", "must be a URL that starts with http:// or https://")
	}
	if n.URL != "" && len(n.Command) > 0 {
		bad("notify.command", "set either notify.url or notify.command, not both")
	}
	if len(n.Command) > 0 && n.Command[0] == "" {
		bad("notify.command", "the first item is empty: list the program first, then its arguments")
	}
}
