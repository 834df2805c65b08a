package cli

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/connection"
)

// The SDK reads a token file again only if its configuration has that file's token.
func TestTokenFileOverridesASavedConnectionThatHasTheSameToken(t *testing.T) {
	home := t.TempDir()
	tokenFile := filepath.Join(home, "token")
	for name, value := range map[string]string{"HOME": home, "APPDATA": home, "XDG_CONFIG_HOME": "", "SEATKEEPER_TOKEN_FILE": tokenFile} {
		t.Setenv(name, value)
	}
	saved := connection.String{Addresses: []string{"lic.invalid"}, Token: "same", Trust: connection.Trust{Cluster: "c"}}
	file := connection.UserFile(os.LookupEnv)
	err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(saved.Encode()), 0o600), os.WriteFile(tokenFile, []byte("same"), 0o600))
	if err != nil {
		t.Fatal(err)
	}

	settings, err := (&App{LookupEnv: os.LookupEnv}).LoadClientSettings("")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := SDKConfig(settings.Client)
	if err != nil || cfg.ConnectionFile != file || cfg.Token != "same" {
		t.Errorf("the SDK reads the connection from %q and has the token %q (%v), want %q and the token of the file", cfg.ConnectionFile, cfg.Token, err, file)
	}
}
