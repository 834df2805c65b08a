package scheduler

import (
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// gridEngine runs as the prolog and epilog on the job's first host. Their output goes to the job's output.
type gridEngine struct{ *site }

func (gridEngine) booking(args []string) string { return "ge-" + args[0] + "." + args[1] }

func (g gridEngine) starting(ctx context.Context, args []string) (*job, error) {
	out, err := g.run(ctx, "qstat", "-j", args[0])
	if err != nil {
		return nil, err
	}
	details := map[string]string{}
	for _, row := range rows(out, ":", 2) {
		name := strings.ReplaceAll(row[0], " ", "_") // the variants of Grid Engine spell "hard resource_list" differently
		details[name] = cmp.Or(details[name], row[1])
	}
	if details["job_number"] == "" {
		return nil, errNotListed("qstat", args[0])
	}
	slots, _ := strconv.Atoi(g.env("NSLOTS"))
	hosts, _ := strconv.Atoi(g.env("NHOSTS"))
	d, err := parseGridEngine(details["hard_resource_list"], "", allocation{1, 1}, g.resources.names())
	if err == nil && len(d) > 0 && slots > 1 {
		if out, err = g.run(ctx, "qconf", "-sc"); err == nil {
			d, err = parseGridEngine(details["hard_resource_list"], out, allocation{slots, max(1, hosts)}, g.resources.names())
		}
	}
	label := "Grid Engine job " + args[0] + " " + details["job_name"]
	return &job{owner: g.owner(args[2], details["project"]), host: thisHost(), label: label, request: request{d}}, err
}

// parseGridEngine parses a resource list such as "h_vmem=4G,solver=2". The complex configuration, as "qconf -sc" prints
// it, says whether each resource is consumed per slot (YES), per host (HOST) or per job.
func parseGridEngine(resources, complexes string, size allocation, features []string) (demand, error) {
	multiples := map[string]int{}
	for line := range strings.Lines(complexes) {
		if f := strings.Fields(line); len(f) > 5 {
			multiples[f[0]] = map[string]int{"YES": size.tasks, "HOST": size.hosts}[f[5]]
		}
	}
	d := demand{}
	for _, resource := range splitAny(resources, ", ") {
		name, _, _ := strings.Cut(resource, "=")
		delete(d, name) // the last request for a resource replaces the others
		if err := d.addList([]string{resource}, features, cmp.Or(multiples[name], 1)); err != nil {
			return nil, err
		}
	}
	return d, nil
}

func (g gridEngine) owner(user, project string) owner {
	if g.projectFrom == "none" {
		project = ""
	}
	return owner{user, project}
}

func (g gridEngine) report(ctx context.Context, args []string, r *refusal) error {
	return g.postpone(ctx, args[0], r)
}

// gridEngineJob is a job in the output of "qstat -xml".
type gridEngineJob struct {
	Number   string               `xml:"JB_job_number"`
	Task     string               `xml:"tasks"`
	Owner    string               `xml:"JB_owner"`
	Project  string               `xml:"JB_project"`
	Requests []gridEngineResource `xml:"hard_request"`
}

type gridEngineResource struct {
	Name string `xml:"name,attr"`
}

func (g gridEngine) jobs(ctx context.Context, options ...string) ([]gridEngineJob, error) {
	out, err := g.run(ctx, "qstat", append([]string{"-xml", "-u", "*"}, options...)...)
	if err != nil {
		return nil, err
	}
	var list struct {
		Placed  []gridEngineJob `xml:"queue_info>job_list"`
		Pending []gridEngineJob `xml:"job_info>job_list"`
	}
	// One job with an unusual name must not make the whole list unreadable.
	decoder := xml.NewDecoder(strings.NewReader(printable(out, len(out))))
	decoder.Strict = false
	if err := decoder.Decode(&list); err != nil {
		return nil, fmt.Errorf("cannot read the output of qstat -xml: %w", err)
	}
	return append(list.Placed, list.Pending...), nil
}

func (g gridEngine) active(ctx context.Context) (names []string, err error) {
	jobs, err := g.jobs(ctx, "-s", "rs")
	for _, j := range jobs {
		names = append(names, g.booking([]string{j.Number, cmp.Or(j.Task, "0")}))
	}
	return names, err
}

func (g gridEngine) pending(ctx context.Context, feature string) (owners []owner, err error) {
	jobs, err := g.jobs(ctx, "-s", "p", "-r", "-ext")
	for _, j := range jobs {
		if slices.Contains(j.Requests, gridEngineResource{feature}) {
			owners = append(owners, g.owner(j.Owner, j.Project))
		}
	}
	return owners, err
}

func (g gridEngine) hosts(ctx context.Context) ([]host, error) {
	out, err := g.run(ctx, "qconf", "-sel")
	return g.listedHosts(strings.Fields(out)), err
}
