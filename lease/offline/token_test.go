package offline_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/offline"
)

var begin = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func key(n byte) (ed25519.PrivateKey, offline.Key) {
	private := ed25519.NewKeyFromSeed(append(make([]byte, 31), n))
	return private, offline.NewKey("key-"+string('0'+rune(n)), [32]byte(private.Public().(ed25519.PublicKey)))
}

func claims() offline.Claims {
	return offline.Claims{Issuer: offline.Issuer, Cluster: "c", Tenant: "default", Vendor: "acme", Feature: "cad", Version: "2026.0", Count: 1,
		User: "ann", Host: "ws1", LeaseID: 5, FencingToken: 9, IssuedAt: begin.Unix(), NotBefore: begin.Unix(), Expires: begin.Add(time.Hour).Unix()}
}

// token signs the given header and claims without validating them.
func token(t *testing.T, private ed25519.PrivateKey, header string, c any) string {
	t.Helper()
	body, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	enc := base64.RawURLEncoding.EncodeToString
	text := enc([]byte(header)) + "." + enc(body)
	return text + "." + enc(ed25519.Sign(private, []byte(text)))
}

const goodHeader = `{"alg":"EdDSA","kid":"key-1","typ":"seat+jwt"}`

func TestReadRefusesMalformedAndForgedBorrowTokens(t *testing.T) {
	private, public := key(1)
	other, otherPublic := key(2)
	keys := offline.Keys{Keys: []offline.Key{otherPublic, public}}
	good := token(t, private, goodHeader, claims())
	change := func(f func(*offline.Claims)) offline.Claims {
		c := claims()
		f(&c)
		return c
	}
	part := strings.Split(good, ".")
	swapped := func(i int, from string) string {
		p := strings.Split(good, ".")
		p[i] = strings.Split(from, ".")[i]
		return strings.Join(p, ".")
	}
	for _, c := range []struct {
		name, token string
		want        offline.Code
	}{
		{"valid", good, ""},
		{"empty", "", offline.Malformed},
		{"two parts", part[0] + "." + part[1], offline.Malformed},
		{"not base64", "%." + part[1] + "." + part[2], offline.Malformed},
		{"padded", part[0] + "=." + part[1] + "." + part[2], offline.Malformed},
		{"too long", good + strings.Repeat("A", offline.MaxToken), offline.Malformed},
		{"algorithm none", token(t, private, `{"alg":"none","kid":"key-1","typ":"seat+jwt"}`, claims()), offline.Malformed},
		{"another algorithm", token(t, private, `{"alg":"HS256","kid":"key-1","typ":"seat+jwt"}`, claims()), offline.Malformed},
		{"another kind of token", token(t, private, `{"alg":"EdDSA","kid":"key-1","typ":"JWT"}`, claims()), offline.Malformed},
		{"critical extension", token(t, private, `{"alg":"EdDSA","kid":"key-1","typ":"seat+jwt","crit":["b64"]}`, claims()), offline.Malformed},
		{"key unknown", token(t, private, `{"alg":"EdDSA","kid":"key-9","typ":"seat+jwt"}`, claims()), offline.UnknownKey},
		{"signed by another", token(t, other, goodHeader, claims()), offline.BadSignature},
		{"claims of another token", swapped(1, token(t, private, goodHeader, change(func(c *offline.Claims) { c.Expires += 3600 }))), offline.BadSignature},
		{"signature of another token", swapped(2, token(t, private, goodHeader, change(func(c *offline.Claims) { c.Count = 2 }))), offline.BadSignature},
		{"issued by somebody else", token(t, private, goodHeader, change(func(c *offline.Claims) { c.Issuer = "x" })), offline.Malformed},
		{"no lease ID", token(t, private, goodHeader, change(func(c *offline.Claims) { c.LeaseID = 0 })), offline.Malformed},
		{"count of zero", token(t, private, goodHeader, change(func(c *offline.Claims) { c.Count = 0 })), offline.Malformed},
		{"ends before it begins", token(t, private, goodHeader, change(func(c *offline.Claims) { c.Expires = c.NotBefore })), offline.Malformed},
		{"no claims", token(t, private, goodHeader, 7), offline.Malformed},
	} {
		if _, err := offline.Read(c.token, keys); offline.CodeOf(err) != c.want {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

func TestChangingAnyBitInvalidatesABorrowToken(t *testing.T) {
	private, public := key(1)
	keys := offline.Keys{Keys: []offline.Key{public}}
	good := token(t, private, goodHeader, claims())
	want, err := offline.Read(good, keys)
	if err != nil {
		t.Fatal(err)
	}
	for i := range len(good) {
		for bit := range 7 {
			bad := []byte(good)
			bad[i] ^= 1 << bit
			if _, err := offline.Read(string(bad), keys); err == nil {
				t.Fatalf("a change to bit %d of character %d was accepted (%+v)", bit, i, want)
			}
		}
	}
}

func TestBorrowTokenIsValidFromItsStartMinusClockLeewayUntilItsExpiry(t *testing.T) {
	c := claims()
	for _, x := range []struct {
		name string
		now  time.Time
		want offline.Code
	}{
		{"as it begins", begin, ""},
		{"a clock a little behind", begin.Add(-offline.Leeway), ""},
		{"a clock far behind", begin.Add(-offline.Leeway - time.Second), offline.NotYet},
		{"its last second", begin.Add(time.Hour - time.Nanosecond), ""},
		{"its end", begin.Add(time.Hour), offline.Expired},
	} {
		if err := c.At(x.now); offline.CodeOf(err) != x.want {
			t.Errorf("%s: %v, want %q", x.name, err, x.want)
		}
	}
}

func TestBorrowTokenIsValidOnlyForItsUserHostOrInstance(t *testing.T) {
	person, domain, anybody, instance := claims(), claims(), claims(), claims()
	domain.Host = "ws1.example.com"
	anybody.User = ""
	instance.User, instance.Host, instance.InstanceID = "", "", "pod-7"
	for _, x := range []struct {
		name   string
		claims offline.Claims
		holder offline.Holder
		ok     bool
	}{
		{"the person on the machine", person, offline.Holder{User: "ann", Host: "ws1"}, true},
		{"host names are case-insensitive", person, offline.Holder{User: "ann", Host: "WS1"}, true},
		{"the machine in a network with a domain", person, offline.Holder{User: "ann", Host: "ws1.fritz.box"}, true},
		{"the machine in a network without a domain", domain, offline.Holder{User: "ann", Host: "WS1"}, true},
		{"the machine in a network with another domain", domain, offline.Holder{User: "ann", Host: "ws1.fritz.box"}, true},
		{"another machine in the same domain", domain, offline.Holder{User: "ann", Host: "ws2.example.com"}, false},
		{"the same IP address", offline.Claims{Host: "10.0.0.5"}, offline.Holder{Host: "10.0.0.5"}, true},
		{"another IP address", offline.Claims{Host: "10.0.0.5"}, offline.Holder{Host: "10.0.0.6"}, false},
		{"a longer name", person, offline.Holder{User: "ann", Host: "ws10.fritz.box"}, false},
		{"another machine", person, offline.Holder{User: "ann", Host: "ws2"}, false},
		{"another person", person, offline.Holder{User: "bob", Host: "ws1"}, false},
		{"another spelling of the person", person, offline.Holder{User: "Ann@corp.example.com", Host: "ws1"}, true},
		{"nobody", person, offline.Holder{}, false},
		{"anybody on the machine", anybody, offline.Holder{User: "bob", Host: "ws1"}, true},
		{"the instance", instance, offline.Holder{User: "bob", Host: "ws9", InstanceID: "pod-7"}, true},
		{"another instance", instance, offline.Holder{InstanceID: "pod-8"}, false},
		{"no instance", instance, offline.Holder{}, false},
		{"bound to nothing", offline.Claims{}, offline.Holder{}, false},
	} {
		if err := x.claims.For(x.holder); (err == nil) != x.ok {
			t.Errorf("%s: %v", x.name, err)
		}
	}
}

func TestBorrowTokenVerificationIgnoresKeysThatAreNotEd25519SigningKeys(t *testing.T) {
	private, public := key(1)
	set := `{"keys":[{"kty":"RSA","kid":"key-1","n":"x","e":"AQAB"},{"kty":"OKP","crv":"X25519","kid":"key-1","x":"` + public.X + `"},{"kty":"OKP","crv":"Ed25519","kid":"key-1","use":"enc","x":"` + public.X + `"}]}`
	keys, err := offline.ParseKeys([]byte(set))
	if err != nil {
		t.Fatal(err)
	}
	good := token(t, private, goodHeader, claims())
	if _, err := offline.Read(good, keys); offline.CodeOf(err) != offline.UnknownKey {
		t.Error(err)
	}
	keys.Keys = append(keys.Keys, public)
	if _, err := offline.Read(good, keys); err != nil {
		t.Error(err)
	}
	if _, err := offline.ParseKeys([]byte("{")); err == nil {
		t.Error("a truncated key set was accepted")
	}
}

func FuzzRead(f *testing.F) {
	private, public := key(1)
	keys := offline.Keys{Keys: []offline.Key{public}}
	body, _ := json.Marshal(claims())
	enc := base64.RawURLEncoding.EncodeToString
	text := enc([]byte(goodHeader)) + "." + enc(body)
	good := text + "." + enc(ed25519.Sign(private, []byte(text)))
	f.Add(good)
	f.Add("a.b.c")
	f.Fuzz(func(t *testing.T, token string) {
		if _, err := offline.Read(token, keys); err == nil && token != good {
			t.Errorf("accepted %q", token)
		}
	})
}

func TestOnlyAChangedHostNameGetsTheRemedyForMacOS(t *testing.T) {
	c := offline.Claims{Feature: "cad", User: "ann", Host: "dhcp-7.corp.example"}
	for holder, want := range map[offline.Holder]bool{
		{User: "ann", Host: "laptop.local"}: true,
		{User: "bob", Host: "laptop.local"}: false,
		{User: "bob", Host: "dhcp-7"}:       false,
	} {
		err := c.For(holder)
		if offline.CodeOf(err) != offline.NotYours || strings.Contains(err.Error(), "sudo scutil --set HostName dhcp-7.corp.example") != want {
			t.Errorf("%+v gets: %v", holder, err)
		}
	}
}
