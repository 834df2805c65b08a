package config

import "net/url"

// Notify is where notices go: to a URL or to a command. With neither there are none.
type Notify struct {
	// URL gets each notice by POST. Those of chat services are their password.
	URL string `yaml:"url" secret:"true"`
	// Command is run for each notice. Its arguments may hold such a URL.
	Command CommandLine `yaml:"command" secret:"true"`
}

// CommandLine is a program and its arguments. Written as one text, it is a line for the shell.
type CommandLine []string

// UnmarshalYAML takes a list or a text.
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

// Wanted reports whether notices have somewhere to go.
func (n Notify) Wanted() bool { return n.URL != "" || len(n.Command) > 0 }

func (n Notify) validate(bad func(key, format string, args ...any)) {
	if u, err := url.Parse(n.URL); n.URL != "" && (err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https") {
		bad("notify.url", "write a URL that begins with http:// or https://")
	}
	if n.URL != "" && len(n.Command) > 0 {
		bad("notify.command", "give notify.url or notify.command, not both")
	}
	if len(n.Command) > 0 && n.Command[0] == "" {
		bad("notify.command", "name the program first, then its arguments")
	}
}
