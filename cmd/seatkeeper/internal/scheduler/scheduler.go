package scheduler

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// scheduler reads the jobs of one kind of job scheduler.
type scheduler interface {
	// booking returns the name of a job's booking. The arguments are those of the prolog or the epilog.
	booking(args []string) string
	// starting describes the job that the prolog runs for.
	starting(ctx context.Context, args []string) (*job, error)
	// report tells the scheduler the result of the prolog. The refusal is nil if the seats are booked.
	report(ctx context.Context, args []string, r *refusal) error
	// active returns the names of the bookings of all running and suspended jobs.
	active(ctx context.Context) ([]string, error)
	// pending returns the owners of the jobs that wait for a feature.
	pending(ctx context.Context, feature string) ([]owner, error)
	// hosts returns the execution hosts.
	hosts(ctx context.Context) ([]host, error)
}

// kind describes a scheduler to the command line.
type kind struct {
	open func(*site) scheduler
	// prologArgs and epilogArgs name the arguments that follow the scheduler's name.
	prologArgs, epilogArgs string
	// projectSources lists the values of --project-from. The first is the default.
	projectSources []string
}

var kinds = map[string]kind{
	"slurm":      {func(s *site) scheduler { return slurm{s} }, "", "", []string{"account", "wckey", "partition", "qos", "none"}},
	"pbs":        {func(s *site) scheduler { return pbs{s} }, "JOB USER", "JOB", []string{"project", "account", "queue", "none"}},
	"lsf":        {func(s *site) scheduler { return lsf{s} }, "", "", []string{"project", "queue", "none"}},
	"gridengine": {func(s *site) scheduler { return gridEngine{s} }, "JOB TASK USER", "JOB TASK", []string{"project", "none"}},
	"custom":     {func(s *site) scheduler { return custom{s} }, "BOOKING USER RESOURCES", "BOOKING", []string{"none"}},
}

// job is a job that is about to start.
type job struct {
	owner
	host    host
	label   string
	request request
	// hostErr is set if the host is only a guess, because the scheduler did not respond.
	hostErr error
}

// owner is the part of a job's identity that is known before the job is placed on a host.
type owner struct{ user, project string }

// site holds the settings of the scheduler integration.
type site struct {
	app *cli.App
	// definitions holds the values of --features, which open parses into resources.
	definitions   []string
	resources     resources
	prefix        string
	projectFrom   string
	hostDomain    string
	licenseServer string
	span, wait    time.Duration
}

// commandTimeout limits each command of the scheduler, so that a scheduler that hangs does not block a timer forever.
const commandTimeout = time.Minute

// postponement is how long a job that the policy blocks stays out of the scheduler's way. It is longer than the
// interval of "sync", which postpones the job again if necessary.
const postponement = 90 * time.Second

func (s *site) env(name string) string {
	value, _ := s.app.LookupEnv(name)
	return value
}

// run runs a command of the scheduler and returns its output. The command does not get the access token.
func (s *site) run(ctx context.Context, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SEATKEEPER_") })
	cmd.Env = append(cmd.Env, "SLURM_TIME_FORMAT=%s")
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Second
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s failed: %w", name, withOutput(err, stderr.String()))
	}
	return string(out), nil
}

func withOutput(err error, output string) error {
	output = strings.TrimSpace(output)
	if output == "" {
		return err
	}
	return fmt.Errorf("%w: %s", err, output)
}

// warn reports a failure that does not change the result of the command.
func (s *site) warn(err error) {
	if err != nil {
		fmt.Fprintf(s.app.Stderr, "seatkeeper: warning: %s\n", cli.OneLine(err.Error()))
	}
}

// postpone moves the start time of a PBS or Grid Engine job that the policy blocks. Otherwise, the scheduler would
// start the job again immediately, ahead of jobs that can get seats.
func (s *site) postpone(ctx context.Context, id string, r *refusal) error {
	if r == nil || !r.byPolicy {
		return nil
	}
	_, err := s.run(ctx, "qalter", "-a", time.Now().Add(postponement).Format("200601021504.05"), id)
	return err
}

// rows splits output into lines, and returns those that have the given number of fields.
func rows(output, separator string, fields int) (list [][]string) {
	for line := range strings.Lines(output) {
		row := strings.SplitN(line, separator, fields)
		for i := range row {
			row[i] = strings.TrimSpace(row[i])
		}
		if len(row) == fields {
			list = append(list, row)
		}
	}
	return list
}

// unless returns the value, or "" if the value is the scheduler's placeholder for a missing value.
func unless(placeholder, value string) string {
	if value == placeholder {
		return ""
	}
	return value
}

func errNotListed(command, id string) error {
	return fmt.Errorf("%s does not list job %s", command, id)
}
