package scheduler

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// pbs runs as the prologue and epilogue on the job's first host. Their output goes to the job's output.
type pbs struct{ *site }

// maxPendingPBSJobs limits the waiting jobs whose details are read, because PBS asks in every scheduling cycle.
const maxPendingPBSJobs = 1000

// pbsProjects gives the job attribute for each source of the project.
var pbsProjects = map[string]string{"project": "project", "account": "Account_Name", "queue": "queue"}

// pbsJob holds the attributes of a job.
type pbsJob map[string]string

// parseQstat parses the output of "qstat -f", which continues long values on lines that begin with a tab.
func parseQstat(output string) (jobs []pbsJob) {
	for line := range strings.Lines(strings.ReplaceAll(output, "\n\t", "")) {
		if strings.HasPrefix(line, "Job Id:") {
			jobs = append(jobs, pbsJob{})
		} else if name, value, ok := strings.Cut(strings.TrimSpace(line), " = "); ok && len(jobs) > 0 {
			if j := jobs[len(jobs)-1]; j[name] == "" {
				j[name] = value
			}
		}
	}
	return jobs
}

// demand returns the job's seats. PBS lists a job-wide total for most resources. For the others, the total is the sum
// of the chunks in a selection such as "2:ncpus=8:solver=1+1:mesh=1".
func (j pbsJob) demand(features []string) (demand, error) {
	d := demand{}
	var chunked []string
	for _, feature := range features {
		if total, ok := j["Resource_List."+feature]; !ok {
			chunked = append(chunked, feature)
		} else if err := d.add(feature, total, 1); err != nil {
			return nil, err
		}
	}
	for chunk := range strings.SplitSeq(j["Resource_List.select"], "+") {
		resources := strings.Split(chunk, ":")
		copies, err := strconv.Atoi(resources[0])
		if err != nil {
			copies = 1
		}
		if err := d.addList(resources, chunked, copies); err != nil {
			return nil, err
		}
	}
	return d, nil
}

func (p pbs) project(j pbsJob) string {
	return unless("_pbs_project_default", j[pbsProjects[p.projectFrom]])
}

func (pbs) booking(args []string) string { return "pbs-" + args[0] }

func (p pbs) starting(ctx context.Context, args []string) (*job, error) {
	out, err := p.run(ctx, "qstat", "-f", args[0])
	if err != nil {
		return nil, err
	}
	jobs := parseQstat(out)
	if len(jobs) == 0 {
		return nil, errNotListed("qstat", args[0])
	}
	d, err := jobs[0].demand(p.resources.names())
	label := "PBS job " + args[0] + " " + jobs[0]["Job_Name"]
	return &job{owner: owner{args[1], p.project(jobs[0])}, host: thisHost(), label: label, request: request{d}}, err
}

func (p pbs) report(ctx context.Context, args []string, r *refusal) error {
	if strings.Contains(args[0], "[") { // PBS refuses to alter a subjob of an array
		return nil
	}
	if err := p.postpone(ctx, args[0], r); err != nil {
		return fmt.Errorf("cannot postpone the job: %w; check that root on this host is one of the PBS server's operators", err)
	}
	return nil
}

func (p pbs) active(ctx context.Context) (names []string, err error) {
	out, err := p.run(ctx, "qselect", "-T", "-s", "SRU") // OpenPBS omits suspended jobs if R comes first
	for id := range strings.FieldsSeq(out) {
		names = append(names, p.booking([]string{id}))
	}
	return names, err
}

func (p pbs) pending(ctx context.Context, feature string) (owners []owner, err error) {
	out, err := p.run(ctx, "qselect", "-s", "QB", "-l", feature+".gt.0") // B is an array that has begun
	ids := strings.Fields(out)
	if len(ids) == 0 {
		return nil, err
	}
	out, err = p.run(ctx, "qstat", append([]string{"-f"}, ids[:min(len(ids), maxPendingPBSJobs)]...)...)
	for _, j := range parseQstat(out) {
		user, _, _ := strings.Cut(j["Job_Owner"], "@")
		owners = append(owners, owner{user, p.project(j)})
	}
	return owners, err
}

func (p pbs) hosts(ctx context.Context) ([]host, error) {
	out, err := p.run(ctx, "pbsnodes", "-a")
	var names []string
	for _, row := range rows(out, " = ", 2) {
		if row[0] == "resources_available.host" {
			names = append(names, row[1])
		}
	}
	return p.listedHosts(names), err
}
