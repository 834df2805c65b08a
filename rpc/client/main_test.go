package client

import (
	"log"
	"os"
	"testing"
)

// cacheVariables select the user's cache directory on Linux, macOS and Windows.
var cacheVariables = []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"}

// TestMain keeps the member lists that clients save out of the real user's cache directory.
func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "seatkeeper-cache-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	for _, variable := range cacheVariables {
		_ = os.Setenv(variable, dir)
	}
	m.Run()
}
