package dev

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/bench"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// benchRelayCommand returns the hidden command that delays the Raft messages of "bench site". It runs in a child
// process, because the work of the load generator would otherwise add to the delay and cause elections.
func benchRelayCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{Use: "relay", Hidden: true, Args: cobra.NoArgs, RunE: func(*cobra.Command, []string) error {
		return bench.ServeRelays(os.Stdin, a.Stdout)
	}}
}

// relays is a child process that runs "bench relay".
type relays struct {
	orders *json.Encoder
	stop   func()
}

// startRelays makes the nodes reach each other's Raft ports through relays. Call it before the nodes start.
func (d *Cluster) startRelays() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	process := exec.Command(self, "bench", "relay")
	process.Env = WithoutSettings(os.Environ())
	in, err := process.StdinPipe()
	if err != nil {
		return err
	}
	out, err := process.StdoutPipe()
	if err != nil {
		return err
	}
	if err := process.Start(); err != nil {
		return err
	}
	d.relays = &relays{json.NewEncoder(in), func() {
		_ = in.Close()
		_ = process.Wait()
	}}
	var targets, addresses []string
	for _, n := range d.Nodes {
		targets = append(targets, n.Raft)
	}
	if err := d.relays.orders.Encode(targets); err != nil {
		return err
	}
	if err := json.NewDecoder(out).Decode(&addresses); err != nil {
		return fmt.Errorf("the relays between the nodes did not start: %w", err)
	}
	for i, n := range d.Nodes {
		n.env = append(slices.Clone(n.env), "SEATKEEPER_RAFT_ADVERTISE="+addresses[i])
	}
	return nil
}

func (r *relays) setRoundTrip(d time.Duration) error { return r.orders.Encode(d) }
