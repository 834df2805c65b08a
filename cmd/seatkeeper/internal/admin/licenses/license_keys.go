package licenses

import (
	"strings"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// readSignerKey reads the private signing key from the file that --key names.
func readSignerKey(a *cli.App, name string) (string, error) {
	if license.HasSignerKey(name) {
		return "", cli.Exitf(cli.ExitError1, "--key must be the path of the key file, not the key itself")
	}
	data, err := a.ReadFile(name, files.MaxStateBytes)
	if err != nil {
		return "", err
	}
	key, err := license.ParseSignerKey(data)
	if err != nil {
		return "", cli.Exitf(cli.ExitError1, "--key %s: %w", name, err)
	}
	return key, nil
}

// verifierKeys returns the public keys for the values of --key, or trusted_keys if there are none. Each value is either
// a key or the name of a file that contains a key.
func verifierKeys(a *cli.App, given []string) ([]string, error) {
	if len(given) == 0 {
		if err := a.Cfg.CheckTrustedKeys(); err != nil {
			return nil, cli.Exitf(cli.ExitError1, "%v", err)
		}
		return a.Cfg.TrustedKeys, nil
	}
	var keys []string
	for _, k := range given {
		key, err := readPublicKey(a, "--key", k)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// readPublicKey returns the public key for a value that is either a key or the name of a file that contains one. Errors
// begin with the given prefix, and never quote a value that may be a private key.
func readPublicKey(a *cli.App, prefix, value string) (string, error) {
	key, notAKey := license.ParsePublicKey(value)
	if notAKey == nil {
		return key, nil
	}
	data, err := a.ReadFile(value, files.MaxStateBytes)
	if err != nil && strings.Count(value, "+") >= 2 { // the value is meant as a key
		return "", cli.Exitf(cli.ExitError1, "%s: %w", prefix, notAKey)
	}
	if err != nil {
		return "", cli.Exitf(cli.ExitError1, "%s %v; expected a public key, or a file that contains one", prefix, err)
	}
	if key, err = license.ParsePublicKey(string(data)); err != nil {
		return "", cli.Exitf(cli.ExitError1, "%s %s: %w", prefix, value, err)
	}
	return key, nil
}
