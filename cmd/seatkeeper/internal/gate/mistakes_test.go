package gate

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/kubetest"
	"github.com/seatkeeper/seatkeeper/internal/connection"
)

func TestKubernetesJobThatIsResumedWithoutSeatsGetsAWarningEvent(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Create("first", "cad=2")
		w.CreateJob("job", 2, "", kubetest.Suspended("cad"))
		w.start(neverKilled)
		w.want("first", 1, 1)
		w.PatchJob("job", `{"spec": {"suspend": false}}`)
		w.want("first", 1, 0)
		w.wantText(w.Events("job"), "NotGated")
	})
}

func TestSeatsOfAJobAreAttributedToTheUserInItsAnnotation(t *testing.T) {
	for _, parallelism := range []int{1, 2} {
		withWorld(t, func(t *testing.T, w *world) {
			w.CreateJob("job", parallelism, "cad", annotated(userKey, "ann"))
			w.CreatePodsOf("job", "0")
			w.start(neverKilled)
			if w.want("job-0", 1, 0); w.bookings()[0].Job.Identity.User != "ann" {
				t.Error("the seats were not booked for ann: ", w.bookings())
			}
		})
	}
}

func TestPodWithAnEmptySeatsAnnotationGetsAKubernetesEvent(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.Create("pod", " ")
		w.start(neverKilled)
		w.want("", 0, 0)
		w.wantText(w.Events("pod"), "is missing or empty")
	})
}

func TestIdleKubernetesControllerKeepsSendingRequestsToDetectOutages(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		_, left := w.start(neverKilled)
		time.Sleep(time.Second)
		before := left.Load()
		if time.Sleep(2 * idleCheckInterval); left.Load() == before {
			t.Error("the gate sent no request, so it cannot notice an outage")
		}
	})
}

// saveConnection saves a connection string with the given access token for a new user, and returns that user's variables.
func saveConnection(t *testing.T, token string) map[string]string {
	home := t.TempDir()
	vars := map[string]string{"HOME": home, "APPDATA": home}
	saved := connection.String{Addresses: []string{"other.invalid"}, Token: token, Trust: connection.Trust{Cluster: "other"}}
	file := connection.UserFile(lookupIn(vars))
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(saved.Encode()), 0o600)); err != nil {
		t.Fatal(err)
	}
	return vars
}

func lookupIn(vars map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) { return vars[name], vars[name] != "" }
}

func TestControllerReconnectsOnlyIfItsAccessTokenFileHasANewToken(t *testing.T) {
	for name, vars := range map[string]map[string]string{"alone": {}, "beside a saved connection": saveConnection(t, "old")} {
		file := filepath.Join(t.TempDir(), "token")
		vars["SEATKEEPER_TOKEN_FILE"] = file
		c := &clusterConn{app: &cli.App{LookupEnv: lookupIn(vars)}}
		for _, step := range []struct {
			token    string
			replaced bool
		}{{"old", true}, {"old", false}, {"", false}, {"new", true}} {
			if err := os.WriteFile(file, []byte(step.token), 0o600); err != nil {
				t.Fatal(err)
			}
			before := c.conn
			if c.reloadToken(); (c.conn != before) != step.replaced {
				t.Fatalf("%s: with the token %q, the connection was replaced: %v", name, step.token, c.conn != before)
			}
		}
		c.conn.Close()
	}
}

func TestControllerDoesNotReconnectToTheSavedConnectionOfAnotherCluster(t *testing.T) {
	env := lookupIn(saveConnection(t, "other"))
	c := &clusterConn{app: &cli.App{LookupEnv: env}, token: "refused"}
	if c.reloadToken(); c.conn != nil {
		t.Error("the gate has moved to the other cluster")
	}
}
