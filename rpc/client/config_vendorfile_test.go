package client

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

func TestProgramPrefersTheSavedConnectionOfItsVendor(t *testing.T) {
	dir := t.TempDir()
	env := lookupIn(map[string]string{"HOME": dir, "APPDATA": dir})
	general := saveFile(t, connection.UserFile(env), connectionStringFor("general"))
	for _, vendor := range []string{"acme", "bolt"} {
		saveFile(t, filepath.Join(filepath.Dir(general), "connection-"+vendor+".txt"), connectionStringFor(vendor))
	}
	own := saveFile(t, filepath.Join(dir, "own.txt"), connectionStringFor("own"))
	for _, c := range []struct{ vendors, file, want string }{
		{"", "", "general"},
		{"acme", "", "acme"},
		{"ACME", "", "acme"},
		{"other", "", "general"},
		{"other bolt acme", "", "bolt"},
		{"acme", own, "own"},
	} {
		cfg := Config{ConnectionFile: c.file}
		for vendor := range strings.FieldsSeq(c.vendors) {
			_, key, _ := license.GenerateKey(vendor)
			cfg.VendorKeys = append(cfg.VendorKeys, key)
		}
		cfg, err := cfg.withEnv(env)
		if err != nil || len(cfg.Addresses) != 1 || cfg.Addresses[0] != connectionStringFor(c.want) {
			t.Errorf("keys of %q: the address is from %s, want the connection %s; error: %v", c.vendors, cfg.found.addresses, c.want, err)
		}
	}
}

func TestUnansweredBorrowRequestNamesItsVendor(t *testing.T) {
	dir := t.TempDir()
	data, _ := json.Marshal(savedSeat{Version: borrowVersion, Asked: asked{Feature: "cad", Accept: Accept{Keys: "acme+1a2b3c4d bolt"}}})
	saveFile(t, filepath.Join(dir, "request"+seatSuffix), string(data))
	if open, err := UnansweredBorrows(dir); err != nil || len(open) != 1 || open[0].Claims.Vendor != "acme" {
		t.Errorf("got %+v, %v; want one request for a seat of acme", open, err)
	}
}

func TestSavedProxyAppliesOnlyWithTheSavedConnection(t *testing.T) {
	file := saveFile(t, filepath.Join(t.TempDir(), "saved.txt"), connection.String{Addresses: []string{"a"}, Proxy: "http://saved"}.Encode())
	for want, env := range map[string]map[string]string{
		"http://saved": {},
		ProxyNone:      {EnvProxy: ProxyNone},
		"":             {EnvAddr: "other"},
	} {
		cfg, _ := Config{ConnectionFile: file}.withEnv(lookupIn(env))
		if cfg, err := cfg.withoutString(); err != nil || cfg.Proxy != want {
			t.Errorf("with %v: got the proxy %q, %v; want %q", env, cfg.Proxy, err, want)
		}
	}
}

func TestMissingFeatureErrorNamesTheClusterAndTheSourceOfItsAddress(t *testing.T) {
	for addresses, want := range map[string]string{"http://a:1": "http://a:1, from SEATKEEPER_ADDR",
		"http://a:1,http://b:1": "http://a:1, http://b:1, from SEATKEEPER_ADDR"} {
		bubble(t, func(t *testing.T) {
			a, _, cfg := twoClusters(t)
			cfg.Addresses = nil
			cfg, _ = cfg.withEnv(lookupIn(map[string]string{EnvAddr: addresses}))
			_, s := a.open(t, cfg, SessionConfig{})
			_, err := s.Checkout(t.Context(), Item{Feature: "draw", Count: 1})
			if !errors.Is(err, ErrNoFeature) || strings.Count(err.Error(), want) != 1 {
				t.Errorf("got %v, want %q once", err, want)
			}
		})
	}
}
