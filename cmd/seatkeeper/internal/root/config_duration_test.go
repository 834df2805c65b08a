package root_test

import (
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

const everyDuration = `raft: {timeout: 0.5 s}
backups: {every: 1w}
insecure: true
acl: {required: true}
oidc: {issuer: "https://sso.example.com", client_id: a, admins: [a], valid_for: 30d}
agent: {default_ttl: 1d, rejoin: 2 min}
mirror: {name: old, command: [cat], features: [cad], every: 1 min, stale: 0.5d}
`

func TestEveryDurationSettingHasTheSameSyntax(t *testing.T) {
	l, err := config.Load(clitest.WriteFile(t, "node.yaml", everyDuration), clitest.NoEnv, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, check := range []func() error{l.Check, l.CheckAgent, l.CheckMirror} {
		if err := check(); err != nil {
			t.Fatal(err)
		}
	}
	timeout, _ := l.Raft.Patience()
	backups, _ := l.Backups.Interval()
	signIn, _ := l.OIDC.Settings()
	ttl, rejoin := l.Agent.Times()
	every, stale := l.Mirror.Times()
	got := [...]time.Duration{timeout, backups, signIn.ValidFor, ttl, rejoin, every, stale}
	if want := [...]time.Duration{time.Second / 2, 168 * time.Hour, 720 * time.Hour, 24 * time.Hour, 2 * time.Minute, time.Minute, 12 * time.Hour}; got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestInvalidDurationSettingErrorExplainsTheValidValues(t *testing.T) {
	file := clitest.WriteFile(t, "node.yaml", everyDuration)
	for _, key := range []string{"raft.timeout", "backups.every", "oidc.valid_for", "agent.default_ttl", "agent.rejoin", "mirror.every", "mirror.stale"} {
		for value, want := range map[string]string{"30": "the unit is missing", "soon": "such as 90s, 1h30m or 7d", "5w": "5w is out of range: use "} {
			l, err := config.Load(file, clitest.NoEnv, map[string]string{key: value})
			if err != nil {
				t.Fatal(err)
			}
			if err = l.Check(); err == nil {
				err = l.CheckMirror()
			}
			if err == nil || !strings.HasPrefix(err.Error(), key+": ") || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %s: %v, want %q", key, value, err, want)
			}
		}
	}
}
