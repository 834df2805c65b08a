// Package config defines the keys of the config file, their defaults and their validation. The package also applies
// flags and environment variables, and reports each error in the file with its line and column.
package config
