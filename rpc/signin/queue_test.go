package signin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// slowTokenEndpoint is a mock OAuth token endpoint that rejects each authorization code after a delay.
type slowTokenEndpoint time.Duration

func (d slowTokenEndpoint) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-time.After(time.Duration(d)):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	w.WriteHeader(http.StatusBadRequest)
	return w.Result(), nil
}

func TestSimultaneousSignInsWaitInABoundedQueue(t *testing.T) {
	r := newTestSSO(t)
	for _, c := range []struct {
		delay           time.Duration
		signIns, served int
	}{
		{400 * time.Millisecond, 10, 10},
		{400 * time.Millisecond, 100, 28},
		{time.Hour, 100, 8},
	} {
		synctest.Test(t, func(t *testing.T) {
			r.provider = newProvider(r.provider.Config)
			r.provider.client = &http.Client{Transport: slowTokenEndpoint(c.delay)}
			r.provider.discovered.Store((&oidc.ProviderConfig{TokenURL: "http://localhost/token"}).NewProvider(t.Context()))
			for range 2 { // the second round checks that the first round freed all concurrency slots
				served := make(chan struct{}, c.signIns)
				var all sync.WaitGroup
				for range c.signIns {
					all.Go(func() {
						_, err := r.SignInFinish(t.Context(), &pb.SignInFinishRequest{RedirectUri: "http://localhost/ui/", Code: "c", Verifier: "v"})
						if strings.Contains(err.Error(), "did not confirm it") {
							served <- struct{}{}
						}
					})
				}
				synctest.Wait()
				if _, err := r.SignInStart(t.Context(), &pb.SignInStartRequest{RedirectUri: "http://localhost/ui/"}); err != nil {
					t.Errorf("starting a sign-in needs no call to the provider: %v", err)
				}
				if all.Wait(); len(served) != c.served {
					t.Errorf("%d of %d sign-ins reached a provider that takes %v, want %d", len(served), c.signIns, c.delay, c.served)
				}
			}
		})
	}
}
