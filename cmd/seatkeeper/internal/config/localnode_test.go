package config

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
)

func TestLocalNodeReplacesOnlyTheDefaultAddress(t *testing.T) {
	data := t.TempDir()
	if err := storage.WriteAPIAddresses(data, map[string]string{"a": "a:1", "b": "b:1"}); err != nil {
		t.Fatal(err)
	}
	save := func(name, text string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	nodeFile := func(advertise, rest string) string {
		return save("seatkeeper.yaml", fmt.Sprintf("data_dir: %q\napi: {bind: '0.0.0.0:1', advertise: %q}\n%s", data, advertise, rest))
	}
	const tls = "tls: {cert: node.pem, ca: ca.pem}\n"
	node := nodeFile("b:1", tls)
	for name, c := range map[string]struct {
		node, file string
		flags      map[string]string
		want       string // the address, the CA and the access token
	}{
		"no settings":                      {node: node, want: "https://b:1,https://a:1 ca.pem "},
		"the node's file":                  {file: node, want: "https://b:1,https://a:1 ca.pem "},
		"a node without TLS":               {node: nodeFile("b:1", ""), want: "127.0.0.1:1,a:1,b:1  "},
		"the node's client section":        {node: nodeFile("b:1", tls+"client: {addr: 'c:1', token: t}"), want: "https://b:1,https://a:1 ca.pem "},
		"a CA of the user":                 {node: node, flags: map[string]string{"client.cacert": "own.pem"}, want: "https://b:1,https://a:1 own.pem "},
		"the default address as a flag":    {node: node, flags: map[string]string{"client.addr": "127.0.0.1:7800"}, want: "127.0.0.1:7800  "},
		"the node's file and a flag":       {file: node, flags: map[string]string{"client.addr": "c:1"}, want: "https://c:1 ca.pem "},
		"a client's file":                  {node: node, file: save("client.yaml", "client: {addr: 'https://a:1'}"), want: "https://a:1  "},
		"admin.yaml without members_from":  {node: node, file: save("admin.yaml", "client: {addr: 'https://a:1', token: t}"), want: "https://a:1,https://b:1  t"},
		"admin.yaml of another cluster":    {node: node, file: save("admin.yaml", "client: {addr: 'https://c:1', token: t}"), want: "https://c:1  t"},
		"a copy of another node's data":    {node: nodeFile("rehearsal:1", tls), want: "https://rehearsal:1 ca.pem "},
		"an invalid config file of a node": {node: nodeFile("b:1", "mistake: 1"), want: "127.0.0.1:7800  "},
	} {
		l, err := Load(c.file, func(string) (string, bool) { return "", false }, c.flags)
		if err != nil {
			t.Fatal(err)
		}
		l.UseNodeTLS()
		l.UseLocalNode(c.node)
		if got := l.Client.Addr + " " + l.Client.CACert + " " + l.Client.Token; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
