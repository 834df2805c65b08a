package admin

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
		_, notAKey := license.VendorOf(k)
		if notAKey == nil {
			keys = append(keys, k)
			continue
		}
		data, err := a.ReadFile(k, files.MaxStateBytes)
		if err != nil && strings.Count(k, "+") >= 2 { // the value is meant as a key, and may be a private one
			return nil, cli.Exitf(cli.ExitError1, "--key: %w", notAKey)
		}
		if err != nil {
			return nil, cli.Exitf(cli.ExitError1, "--key %v; expected a public key, or a file that contains one", err)
		}
		if _, err := license.VendorOf(string(data)); err != nil {
			return nil, cli.Exitf(cli.ExitError1, "--key %s: %w", k, err)
		}
		keys = append(keys, string(data))
	}
	return keys, nil
}
