package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestErrorsHideASecretThatIsInTheWrongSetting(t *testing.T) {
	const secret = "5ec2e75ec2e75ec2e75ec2e7"
	call := func(cfg Config) error {
		cfg.CallTimeout = 200 * time.Millisecond
		cfg.Dial = func(_ context.Context, address string) (net.Conn, error) {
			return nil, errors.New("no route to " + address)
		}
		c, err := New(cfg)
		if err != nil {
			return err
		}
		defer c.Close(t.Context())
		_, err = c.Status(t.Context(), false)
		return err
	}
	for _, text := range []string{"skt_" + secret, "skj_" + secret, "skc_" + secret} {
		errs := map[string]error{}
		_, errs["token file"] = Config{}.withEnv(lookupIn(map[string]string{EnvAddr: "a", EnvTokenFile: text}))
		errs["CA file"] = call(Config{Addresses: []string{"https://a"}, CACert: text})
		errs["address"] = call(Config{Addresses: []string{text + ":1"}})
		_, _, errs["HostPort"] = HostPort("ftp://" + text)
		errs["Validate"] = Config{Addresses: []string{"ftp://" + text}}.Validate()
		errs["refusal"] = classify(status.Error(codes.InvalidArgument, "no tenant "+text), true).err

		for name, err := range errs {
			if err == nil {
				t.Fatalf("%s: %s was accepted", name, text)
			}
			shown := err.Error()
			if e, ok := errors.AsType[*Error](err); ok {
				shown += e.Message
			}
			if strings.Contains(shown, secret) {
				t.Errorf("%s: %s", name, shown)
			}
		}
	}
}
