package connection

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// FuzzParse checks that an accepted connection string has an address, never pins a CA for an address without TLS, and
// survives a round trip. An error must be a single line that does not reveal the string. Each input is tried as text, and as
// the fields of a string with a valid checksum.
func FuzzParse(f *testing.F) {
	proxied := String{Addresses: []string{"node-1:7800"}, Proxy: "http://proxy.example:3128"}
	for _, s := range []String{example, proxied} {
		text := s.Encode()
		data, err := base64.RawURLEncoding.DecodeString(text[len(prefix):])
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data[:len(data)-crc32.Size])
		f.Add([]byte(text))
		f.Add([]byte("“" + text[:30] + "\r\n\u00a0" + text[30:] + "”"))
		f.Add([]byte(text[:len(text)-1]))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		checkParse(t, string(data))
		sealed := binary.BigEndian.AppendUint32(slices.Clone(data), crc32.ChecksumIEEE(data))
		checkParse(t, prefix+base64.RawURLEncoding.EncodeToString(sealed))
	})
}

func checkParse(t *testing.T, text string) {
	s, err := Parse(text)
	if err != nil {
		if strings.ContainsAny(err.Error(), "\r\n\x00") || In(err.Error()) {
			t.Errorf("%q: %q is not one line without secrets", text, err)
		}
		return
	}
	if len(s.Addresses) == 0 {
		t.Errorf("%q has no address", text)
	}
	for _, address := range s.Addresses {
		if s.Pinned() && !strings.HasPrefix(address, "https://") {
			t.Errorf("%q pins a CA, but %q has no TLS", text, address)
		}
	}
	if slices.Contains(s.Addresses, "") {
		return // Encode omits empty values
	}
	if again, err := Parse(s.Encode()); err != nil || !reflect.DeepEqual(again, s) {
		t.Errorf("round trip of %q: %v\n%+v\n%+v", text, err, again, s)
	}
}
