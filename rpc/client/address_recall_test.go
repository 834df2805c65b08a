package client

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/connection"
)

// useOwnCache gives a test an empty cache directory.
func useOwnCache(t *testing.T) (dir string) {
	dir = t.TempDir()
	for _, variable := range cacheVariables {
		t.Setenv(variable, dir)
	}
	return dir
}

// onlyFileIn returns the one file below a directory.
func onlyFileIn(t *testing.T, dir string) string {
	t.Helper()
	var files []string
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files = append(files, path)
		}
		return err
	})
	if err != nil || len(files) != 1 {
		t.Fatalf("want one file, got %q: %v", files, err)
	}
	return files[0]
}

// setMembers starts the nodes that are new, and makes the first one the leader. Former members keep running.
func (f *securedFake) setMembers(t *testing.T, addrs ...string) {
	for _, addr := range addrs {
		if f.nodes[addr] == nil {
			f.startNode(t, addr)
		}
	}
	f.set(func() { f.peers, f.leader = addrs, addrs[0] })
}

// stop makes nodes refuse connections.
func (f *securedFake) stop(addrs ...string) {
	for _, addr := range addrs {
		f.set(func() { f.nodes[addr].down = true })
		f.nodes[addr].srv.Stop()
	}
}

// cutOff makes connections to nodes time out.
func (f *securedFake) cutOff(addrs ...string) {
	for _, addr := range addrs {
		f.set(func() { f.nodes[addr].blackhole = true })
		f.nodes[addr].srv.Stop()
	}
}

// withString returns the configuration of a program that got the cluster's connection string as an option.
func (f *securedFake) withString() Config {
	return Config{Addresses: []string{f.saved.Encode()}, Dial: f.dial, Clock: f.config().Clock}
}

// runProgram runs a program that holds a seat for a second. It returns the result of the checkout, and how long that took.
func (f *securedFake) runProgram(t *testing.T, cfg Config) (took time.Duration, err error) {
	t.Helper()
	c, s := f.open(t, cfg, SessionConfig{})
	began := time.Now()
	_, err = s.Checkout(t.Context(), Item{Feature: "cad"})
	took = time.Since(began)
	time.Sleep(time.Second)
	_ = c.Close(t.Context())
	return took, err
}

func (f *securedFake) mustRunProgram(t *testing.T) (took time.Duration) {
	t.Helper()
	took, err := f.runProgram(t, f.withString())
	if err != nil {
		t.Fatal(err)
	}
	return took
}

// newGrownFake returns a cluster that has grown to three nodes since its string was printed. A program has used it since.
func newGrownFake(t *testing.T) *securedFake {
	f := newSecuredFake(t, "a:1", "token")
	f.setMembers(t, "a:1", "b:1", "c:1")
	f.mustRunProgram(t)
	f.setMembers(t, "b:1", "a:1", "c:1")
	return f
}

func TestProgramStartsWithTheMembersThatAnEarlierOneSaw(t *testing.T) {
	for name, fail := range map[string]func(*securedFake, ...string){"refused": (*securedFake).stop, "silent": (*securedFake).cutOff} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newGrownFake(t)
				fail(f, "a:1")
				limit := time.Second
				if name == "silent" {
					limit += 2 * time.Second // the name's head start
				}
				if took := f.mustRunProgram(t); took > limit {
					t.Errorf("the checkout took %v", took)
				}
			})
		})
	}
}

func TestDistantNameIsPreferredToRememberedMembers(t *testing.T) {
	for name, idle := range map[string]time.Duration{"a new program": 0, "an idle client": time.Minute} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				old := newGrownFake(t)
				restored := old.copyAt(t, "a:1", "")
				restored.set(func() { restored.nodes["a:1"].acceptDelay = 1900 * time.Millisecond })
				_, s := old.open(t, old.withString(), SessionConfig{})
				time.Sleep(idle)

				mustCheckout(t, s, "cad")
				time.Sleep(time.Minute) // let the slow connection finish
				if old.seatsInUse() != 0 || restored.seatsInUse() != 1 {
					t.Error("the seat is from the old nodes")
				}
			})
		})
	}
}

func TestSilentIPAddressGetsNoHeadStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newSecuredFake(t, "192.0.2.1:1", "token")
		f.setMembers(t, "192.0.2.1:1", "b:1", "c:1")
		f.mustRunProgram(t)
		f.setMembers(t, "b:1", "c:1")
		f.cutOff("192.0.2.1:1")
		if took := f.mustRunProgram(t); took > time.Second {
			t.Errorf("the checkout took %v", took)
		}
	})
}

func TestHeadStartLeavesTimeForRememberedMembersBeforeAShortDeadline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newGrownFake(t)
		f.cutOff("a:1")
		cfg := f.withString()
		cfg.CallTimeout = time.Second
		if _, err := f.runProgram(t, cfg); err != nil {
			t.Error(err)
		}
	})
}

func TestRememberedMembersComeLastAndANewerListReplacesThem(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newGrownFake(t)
		f.setMembers(t, "a:1", "d:1", "e:1")
		f.mustRunProgram(t)
		f.stop("a:1")
		f.setMembers(t, "e:1", "a:1", "d:1")
		f.mustRunProgram(t)
		if dials := f.nodes["b:1"].dials + f.nodes["c:1"].dials; dials > 0 {
			t.Errorf("the former members got %d connections", dials)
		}
	})
}

func TestRetiredNodeDoesNotReplaceTheRememberedMembers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newGrownFake(t)
		f.setMembers(t, "d:1", "b:1", "e:1")
		f.set(func() { f.nodes["a:1"].retiredWith = []string{"a:1", "c:1"} })
		f.stop("c:1")
		f.mustRunProgram(t)
		f.stop("b:1")
		f.mustRunProgram(t)
	})
}

func TestRememberedAddressOfAnotherClusterGetsNoSecretAndIsNotReported(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newGrownFake(t)
		f.stop("a:1", "b:1", "c:1")
		other := newSecuredFake(t, "b:1", "token")
		f.set(func() { f.nodes["b:1"] = other.nodes["b:1"] })
		_, err := f.runProgram(t, f.withString())
		if err == nil || !strings.Contains(err.Error(), "license server at a:1 (connection refused): if the server has moved") {
			t.Errorf("the program reports: %v", err)
		}
		if other.nodes["b:1"].dials == 0 || len(other.secrets) > 0 {
			t.Errorf("the other cluster got %d connections and %d secrets", other.nodes["b:1"].dials, len(other.secrets))
		}
	})
}

func TestRememberedMembersDoNotDelayTheReportOfAnUnreachableCluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newGrownFake(t)
		f.setMembers(t, "a:1", "b:1", "c:1", "d:1", "e:1")
		f.mustRunProgram(t)
		f.stop("a:1")
		f.cutOff("b:1", "c:1", "d:1", "e:1")
		took, err := f.runProgram(t, f.withString())
		if ReasonOf(err) != Unreachable || took > startupTimeout+startPause {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestClientWithForwardUsesNoRememberedMember(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newGrownFake(t)
		f.stop("a:1")
		cfg := f.withString()
		cfg.Forward = true
		if _, err := f.runProgram(t, cfg); ReasonOf(err) != Unreachable {
			t.Errorf("got %v", err)
		}
	})
}

func TestClientThatCannotVerifyNodesRemembersNothing(t *testing.T) {
	dir := useOwnCache(t)
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1", "c:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		mustCheckout(t, s, "cad")
		time.Sleep(time.Minute)
	})
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		t.Errorf("the client wrote %v", files)
	}
}

func TestOnlyAChangedMemberListIsWritten(t *testing.T) {
	dir := useOwnCache(t)
	bubble(t, func(t *testing.T) {
		f := newGrownFake(t)
		f.mustRunProgram(t)
		before, _ := os.Stat(onlyFileIn(t, dir))
		f.setMembers(t, "a:1", "c:1", "b:1")
		f.mustRunProgram(t)
		if after, _ := os.Stat(onlyFileIn(t, dir)); !os.SameFile(before, after) {
			t.Error("the file was replaced")
		}
	})
}

func TestDamagedMemberListIsIgnoredAndReplaced(t *testing.T) {
	dir := useOwnCache(t)
	bubble(t, func(t *testing.T) {
		f := newGrownFake(t)
		f.setMembers(t, "a:1", "b:1", "c:1")
		for _, damage := range []string{"", `["b:1", "c`, `["", "::::"]`, strings.Repeat("\x00", 1<<20)} {
			if err := os.WriteFile(onlyFileIn(t, dir), []byte(damage), 0o600); err != nil {
				t.Fatal(err)
			}
			f.set(func() { f.nodes["a:1"].down = true })
			if _, err := f.runProgram(t, f.withString()); ReasonOf(err) != Unreachable {
				t.Errorf("%.20q: %v", damage, err)
			}
			f.set(func() { f.nodes["a:1"].down = false })
			f.mustRunProgram(t)
		}
		f.stop("a:1")
		f.setMembers(t, "b:1", "a:1", "c:1")
		f.mustRunProgram(t)
	})
}

func TestProgramRunsWithoutACacheDirectory(t *testing.T) {
	notADirectory := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(notADirectory, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, variable := range cacheVariables {
		t.Setenv(variable, notADirectory)
	}
	bubble(t, func(t *testing.T) { newGrownFake(t).mustRunProgram(t) })
}

// The program can reach the cluster only through a load balancer, whose address is in the new string.
func TestRunningProgramMovesToTheAddressesOfANewlySavedString(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newSecuredFake(t, "a:1", "token")
		f.setMembers(t, "a:1", "b:1", "c:1")
		f.saved.Addresses = []string{"https://a:1", "https://b:1", "https://c:1"}
		l, file, _ := startConnected(t, f)
		before := l.Ref()
		time.Sleep(time.Minute)

		f.startNode(t, "balancer:1")
		f.set(func() { f.forwarding = true })
		f.saved.Addresses = []string{"https://balancer:1"}
		f.connect(t, file)
		f.cutOff("a:1", "b:1", "c:1")
		for range 20 * 60 {
			time.Sleep(time.Second)
			if l.State() != Active || l.Ref() != before {
				t.Fatalf("lease %v has become %v, and is %v: %v", before, l.Ref(), l.State(), l.Err())
			}
		}
	})
}

func TestIdleClientUsesOnlyAStringOfItsCAThatWasSavedAfterItsStart(t *testing.T) {
	for name, c := range map[string]struct {
		sameCA bool
		saved  time.Duration // since the client's start
		want   bool
	}{
		"a newer string":                        {true, time.Minute, true},
		"a string that the option has replaced": {true, -time.Minute, false},
		"a string of another CA":                {false, time.Minute, false},
	} {
		t.Run(name, func(t *testing.T) {
			home := useOwnCache(t)
			t.Setenv("APPDATA", home)
			bubble(t, func(t *testing.T) {
				f := newSecuredFake(t, "a:1", "token")
				cfg, err := f.withString().WithEnv()
				if err != nil {
					t.Fatal(err)
				}
				_, s := f.open(t, cfg, SessionConfig{})

				f.setMembers(t, "d:1")
				f.stop("a:1")
				f.saved.Addresses = []string{"https://d:1"}
				if !c.sameCA {
					f.saved.Trust = newSecuredFake(t, "d:1", "token").saved.Trust
				}
				file := connection.UserFile(os.LookupEnv)
				_ = os.MkdirAll(filepath.Dir(file), 0o700)
				f.connect(t, file)
				if err := os.Chtimes(file, time.Time{}, time.Now().Add(c.saved)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)

				_, err = s.Checkout(t.Context(), Item{Feature: "cad"})
				if tried := f.nodes["d:1"].dials > 0; tried != c.want || (err == nil) != c.want {
					t.Errorf("the new address was tried: %t; the checkout returned %v", tried, err)
				}
			})
		})
	}
}

func TestProgramOnASingleNodeStopsAskingForMembers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		mustCheckout(t, s, "cad")
		time.Sleep(time.Hour)
		if lists := f.count("peers"); lists > 2 {
			t.Errorf("the program fetched %d member lists, want none after its first heartbeat", lists)
		}
	})
}

// The cluster grows at every phase of the program's timers. Then the first node crashes.
func TestProgramOnASingleNodeLearnsOfNewMembersWithin45Seconds(t *testing.T) {
	for _, ttl := range []time.Duration{30 * time.Second, 2 * time.Minute, time.Hour} {
		for _, idle := range []bool{false, true} {
			for growth := time.Second; growth < 6*time.Minute; growth += 23 * time.Second {
				bubble(t, func(t *testing.T) {
					f := newFake(t, "a:1")
					f.set(func() { f.ttl = ttl })
					_, s := f.open(t, f.config("a:1"), SessionConfig{})
					l := mustCheckout(t, s, "cad")
					time.Sleep(growth)
					if idle {
						if err := l.CheckIn(t.Context()); err != nil {
							t.Fatal(err)
						}
					}
					f.set(func() {
						f.addNode(t, "b:1")
						f.peers = []string{"a:1", "b:1"}
					})
					time.Sleep(45 * time.Second)

					f.set(func() { f.leader, f.nodes["a:1"].down = "b:1", true })
					f.nodes["a:1"].srv.Stop()
					if _, err := s.Checkout(t.Context(), Item{Feature: "cad", Count: 1}); err != nil {
						t.Errorf("TTL %v, idle %v, growth after %v: %v", ttl, idle, growth, err)
					}
				})
			}
		}
	}
}
