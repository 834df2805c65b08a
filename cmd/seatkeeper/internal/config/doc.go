// Package config defines the keys of the config file, their defaults and their validation. It merges in flags and
// environment variables, and reports each error with its line and column.
package config
