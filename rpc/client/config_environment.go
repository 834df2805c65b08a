package client

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/internal/startwait"
	"github.com/seatkeeper/seatkeeper/internal/timetext"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// found records what WithEnv has read, apart from the fields of Config.
type found struct {
	read                bool
	httpsProxy, noProxy string
	// addresses and token name the variable or file that each setting came from. They are empty for an option.
	addresses, token string
	tokenInString    bool
	// saved and fileToken are the values that came from the saved connection and the token file. The client reads these
	// files again only if the program has kept the values.
	saved, fileToken string
	// wait is the value of waitVariable, which is EnvWait or the vendor's form of it.
	wait, waitVariable string
	// failure is the error that WithEnv has left to New because of LicensePath.
	failure error
}

// FromEnv returns a client that is configured entirely by environment variables, such as SEATKEEPER_ADDR, or by a saved
// connection.
func FromEnv() (*Client, error) {
	cfg, err := Config{}.WithEnv()
	if err != nil {
		return nil, err
	}
	return New(cfg)
}

// WithEnv returns a copy of c in which empty fields are filled in from the environment. If there is still no address, it
// uses the connection string in ConnectionFile, or the one that "seatkeeper connect" has saved for the user or the machine.
// It prefers a string that was saved for a vendor in VendorKeys, so set the keys first. SEATKEEPER_TOKEN and
// SEATKEEPER_TENANT do not replace the access token or the tenant of that string, or of the one in ConnectionFile.
// The error has one line for each variable or file that is invalid. If LicensePath is set, requests to the cluster
// return that error instead, so that machine licenses remain usable.
func (c Config) WithEnv() (Config, error) {
	read, err := c.withEnv(os.LookupEnv)
	if c.LicensePath != "" {
		read.found.failure = err
		return read, nil
	}
	return read, err
}

func (c Config) withEnv(lookup connection.Lookup) (Config, error) {
	env := environment{lookup: lookup, prefix: c.EnvPrefix}
	var errs []error
	text := func(field *string, name string) {
		if *field == "" {
			*field, _ = env.get(name)
		}
	}
	// A connection string in the options takes precedence over the environment. New reports an invalid one.
	given, _ := connection.Parse(c.Addresses...)
	if len(c.Addresses) == 0 {
		errs = append(errs, c.readAddresses(env))
	}
	fixedToken, fixedTenant := connection.Fixed(lookup, c.found.saved, c.found.addresses)
	if c.Token == "" && given.Token == "" {
		errs = append(errs, c.readToken(env.onlyVendorsIf(fixedToken)))
	}
	if c.Tenant == "" && given.Tenant == "" {
		c.Tenant, _ = env.onlyVendorsIf(fixedTenant).get(EnvTenant)
	}
	text(&c.Proxy, EnvProxy)
	c.found.read = true
	c.found.httpsProxy = eitherCase(lookup, "HTTPS_PROXY")
	c.found.noProxy = eitherCase(lookup, "NO_PROXY")
	if value, variable := env.get(EnvForward); value != "" && !c.Forward {
		on, err := strconv.ParseBool(value)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s=%.40q is invalid: use 1 or 0", variable, value))
		}
		c.Forward = on
	}
	c.found.wait, c.found.waitVariable = env.get(EnvWait)
	if c.found.wait == "" { // a wait belongs to no cluster, so the general variable also applies next to the vendor's addresses
		c.found.wait, c.found.waitVariable = env.value(EnvWait), EnvWait
	}
	if c.TLS == nil {
		text(&c.CACert, EnvCACert)
		text(&c.ClientCert, EnvClientCert)
		text(&c.ClientKey, EnvClientKey)
	}
	c.CheckInterval = cmp.Or(c.CheckInterval, time.Duration(env.number(EnvCheckInterval))*time.Second)
	c.RetryInterval = cmp.Or(c.RetryInterval, time.Duration(env.number(EnvRetryInterval))*time.Second)
	c.RetryCount = cmp.Or(c.RetryCount, env.number(EnvRetryCount))
	return c, badConfig(errors.Join(errs...))
}

// startWait returns how long the user wants a checkout to wait, if the program has given it no wait.
func (f found) startWait() (time.Duration, error) {
	if f.wait == "" || startwait.Over.Load() {
		return 0, nil
	}
	wait, err := timetext.ParseDuration(f.wait)
	if err != nil || wait < 0 {
		return 0, badConfig(fmt.Errorf("%s=%.40q is invalid: use a duration such as 30m or 2h", f.waitVariable, f.wait))
	}
	return wait, nil
}

func (c *Config) readToken(env environment) error {
	token, tokenVariable := env.get(EnvToken)
	path, fileVariable := env.get(EnvTokenFile)
	if token != "" {
		c.Token = token
		c.found.token = tokenVariable
	}
	if token != "" || path == "" {
		return nil
	}
	if connection.In(path) {
		return fmt.Errorf("%s holds a connection string instead of a path: put the string in %s", fileVariable, variableFor(env.prefix, EnvAddr))
	}
	data, err := connection.ReadSmall(path)
	c.Token = plaintext.Value(data)
	c.found.token = path
	c.found.fileToken = c.Token
	if err == nil && c.Token == "" {
		err = errors.New("the file is empty")
	}
	if err != nil {
		return fmt.Errorf("%s=%s cannot be used: %w", fileVariable, path, err)
	}
	return nil
}

// readAddresses keeps a connection string whole, so that a program that replaces Addresses also drops the string's token.
func (c *Config) readAddresses(env environment) (err error) {
	list, origin := env.get(EnvAddr)
	if list == "" {
		list, origin, err = connection.Find(c.savedFiles(env.lookup)...)
		c.found.saved = list
	}
	c.found.addresses = origin
	for address := range strings.SplitSeq(list, ",") {
		if address = strings.TrimSpace(address); address != "" {
			c.Addresses = append(c.Addresses, address)
		}
	}
	return err
}

// usesSaved reports whether c has the addresses of the saved connection, or would have them if one were saved.
func (c Config) usesSaved() bool {
	return c.found.read && strings.Join(c.Addresses, ",") == c.found.saved
}

// savedFiles returns the files that may hold the saved connection, in the order of their precedence.
func (c Config) savedFiles(lookup connection.Lookup) []string {
	return append([]string{c.ConnectionFile}, connection.Files(lookup, c.vendors())...)
}

// vendors returns the vendors of the valid keys in VendorKeys.
func (c Config) vendors() (names []string) {
	for _, key := range c.VendorKeys {
		if name, err := license.VendorOf(key); err == nil {
			names = append(names, name)
		}
	}
	return names
}

// environment reads the SDK's variables. It prefers the variables with the vendor's prefix, if there is one.
type environment struct {
	lookup connection.Lookup
	prefix string
	// onlyVendors is true if the SEATKEEPER_ variables do not apply.
	onlyVendors bool
}

func (e environment) onlyVendorsIf(only bool) environment {
	e.onlyVendors = only
	return e
}

// get returns the value of a setting and the variable that it came from. If the vendor's variables include the server
// addresses, all SEATKEEPER_ variables are ignored, because their access token and certificates belong to another cluster.
func (e environment) get(name string) (value, variable string) {
	own := variableFor(e.prefix, name)
	if e.onlyVendors && own == name {
		return "", name
	}
	if e.onlyVendors || e.value(own) != "" || e.value(variableFor(e.prefix, EnvAddr)) != "" {
		return e.value(own), own
	}
	return e.value(name), name
}

func (e environment) value(variable string) string {
	value, _ := e.lookup(variable)
	return strings.TrimSpace(value)
}

// number returns the value of one of FlexNet's variables, or 0 if it is unset or meant for other software.
func (e environment) number(variable string) int {
	n, err := strconv.ParseInt(e.value(variable), 10, 32)
	if err != nil {
		return 0
	}
	// In FlexNet, zero and negative values disable the setting. Seatkeeper uses its minimum instead, so return 1
	// and let withDefaults raise the value.
	return max(int(n), 1)
}

// variableFor returns the variable that a program with the given prefix reads first for a SEATKEEPER_ variable.
func variableFor(prefix, name string) string {
	switch {
	case prefix == "":
		return name
	case name == EnvAddr:
		return prefix + "_LICENSE_SERVERS"
	}
	return prefix + "_LICENSE_" + strings.TrimPrefix(name, "SEATKEEPER_")
}

// eitherCase returns the value of an environment variable that is conventionally accepted in upper or lower case.
func eitherCase(lookup connection.Lookup, name string) string {
	upper, _ := lookup(name)
	lower, _ := lookup(strings.ToLower(name))
	return strings.TrimSpace(cmp.Or(upper, lower))
}
