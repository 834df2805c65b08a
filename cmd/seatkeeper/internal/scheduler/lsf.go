package scheduler

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// lsf runs as PRE_EXEC and POST_EXEC on the job's first host, and reads the job from the environment.
type lsf struct{ *site }

// lsfProjects gives the job's variable and the field of bjobs for each source of the project.
var lsfProjects = map[string]struct{ variable, field string }{
	"project": {"LSB_PROJECT_NAME", "proj_name"}, "queue": {"LSB_QUEUE", "queue"},
}

func (l lsf) booking([]string) string {
	return lsfBooking(l.env("LSB_JOBID"), cmp.Or(l.env("LSB_JOBINDEX"), "0"))
}

func lsfBooking(id, index string) string { return "lsf-" + id + "." + index }

func (l lsf) starting(context.Context, []string) (*job, error) {
	id := l.env("LSB_JOBID")
	if id == "" {
		return nil, errors.New("LSB_JOBID is not set: run this command as PRE_EXEC")
	}
	r, err := parseLSF(l.env("LSB_EFFECTIVE_RSRCREQ"), l.env("LSB_EXEC_RUSAGE"), parseAllocation(l.env("LSB_MCPU_HOSTS")), l.resources.names())
	project := unless("default", l.env(lsfProjects[l.projectFrom].variable))
	return &job{owner: owner{l.env("LSFUSER"), project}, host: thisHost(), label: "LSF job " + id + " " + l.env("LSB_JOBNAME"), request: r}, err
}

// allocation is the size of a parallel job.
type allocation struct{ tasks, hosts int }

// parseAllocation parses a list of hosts and their tasks, such as "node1 4 node2 4".
func parseAllocation(text string) (a allocation) {
	hosts := map[string]bool{}
	for pair := range slices.Chunk(strings.Fields(text), 2) {
		tasks, _ := strconv.ParseUint(pair[len(pair)-1], 10, 24)
		hosts[pair[0]], a.tasks = true, a.tasks+int(tasks)
	}
	return allocation{max(1, a.tasks), max(1, len(hosts))}
}

var (
	rusageSection = lazyregexp.New(`rusage\s*\[([^]]*)\]`)
	compoundTerm  = lazyregexp.New(`(?:(\d+)\s*\*\s*)?\{([^{}]*)\}`)
	// alternativeBreak matches the "||" between two whole requirements, which are in braces.
	alternativeBreak = lazyregexp.New(`\}\s*\|\|`)
)

// lsfUsage is one alternative of a requirement. The stated amounts are not multiplied by tasks or hosts.
type lsfUsage struct{ stated, total demand }

// parseLSF parses a resource requirement, such as "select[…] rusage[mem=100,solver=1/task||mesh=2]" or
// "1*{rusage[mesh=1]} + 8*{rusage[solver=1/task]}". If chosen lists the resources that LSF reserved, such as
// "solver 1.00 mem 100", the result has only that alternative.
func parseLSF(requirement, chosen string, size allocation, features []string) (r request, err error) {
	var all []lsfUsage
	for _, alternative := range strings.Split(alternativeBreak().ReplaceAllString(requirement, "}\x00"), "\x00") {
		terms := compoundTerm().FindAllStringSubmatch(alternative, -1)
		if terms == nil {
			terms = [][]string{{"", "", alternative}}
		}
		usages, remaining := []lsfUsage{{demand{}, demand{}}}, size.tasks
		for _, term := range terms {
			tasks := max(1, remaining) // the last term may omit its number of tasks
			if n, err := strconv.ParseUint(term[1], 10, 24); err == nil {
				tasks = int(n)
			}
			remaining -= tasks
			for _, section := range rusageSection().FindAllStringSubmatch(term[2], -1) {
				if usages, err = addRusage(usages, section[1], allocation{tasks, min(tasks, size.hosts)}, features); err != nil {
					return nil, err
				}
			}
		}
		all = append(all, usages...)
		if len(all) > maxAlternatives {
			return nil, errTooManyAlternatives
		}
	}
	if pairs := strings.Fields(chosen); len(pairs) > 0 {
		reserved := demand{}
		for pair := range slices.Chunk(pairs, 2) {
			amount, _, _ := strings.Cut(pair[len(pair)-1], "/")
			if err := reserved.addList([]string{pair[0] + "=" + amount}, features, 1); err != nil {
				return nil, err
			}
		}
		if i := slices.IndexFunc(all, func(u lsfUsage) bool { return maps.Equal(u.stated, reserved) }); i >= 0 {
			reserved = all[i].total
		}
		return request{reserved}, nil
	}
	for _, u := range all {
		r = append(r, u.total)
	}
	return r, nil
}

// addRusage combines each of the usages with each alternative of an rusage section.
func addRusage(usages []lsfUsage, section string, size allocation, features []string) (combined []lsfUsage, err error) {
	for _, before := range usages {
		for alternative := range strings.SplitSeq(section, "||") {
			u := lsfUsage{maps.Clone(before.stated), maps.Clone(before.total)}
			for _, resource := range splitAny(strings.ReplaceAll(alternative, " ", ""), ":,") {
				resource, method, _ := strings.Cut(resource, "/")
				multiple := cmp.Or(map[string]int{"task": size.tasks, "slot": size.tasks, "host": size.hosts}[method], 1)
				list := []string{resource}
				if err := cmp.Or(u.stated.addList(list, features, 1), u.total.addList(list, features, multiple)); err != nil {
					return nil, err
				}
			}
			combined = append(combined, u)
			if len(combined) > maxAlternatives {
				return nil, errTooManyAlternatives
			}
		}
	}
	return combined, nil
}

// report posts the reason for a refusal to the job, because LSF discards the output of PRE_EXEC.
func (l lsf) report(ctx context.Context, _ []string, r *refusal) error {
	id := l.env("LSB_JOBID")
	if _, err := strconv.ParseUint(id, 10, 64); r == nil || err != nil {
		return nil
	}
	if index := unless("0", l.env("LSB_JOBINDEX")); index != "" {
		id += "[" + index + "]"
	}
	_, err := l.run(ctx, "bpost", "-d", "seatkeeper: "+printable(cli.OneLine(r.err.Error()), maxNote), id)
	return err
}

// active includes jobs in the state UNKWN. LSF cannot reach their hosts, but they usually keep running.
func (l lsf) active(ctx context.Context) (names []string, err error) {
	out, err := l.run(ctx, "bjobs", "-u", "all", "-noheader", "-o", "jobid jobindex stat")
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) == 3 && slices.Contains([]string{"RUN", "USUSP", "SSUSP", "UNKWN"}, f[2]) {
			names = append(names, lsfBooking(f[0], f[1]))
		}
	}
	return names, err
}

func (l lsf) pending(ctx context.Context, feature string) (owners []owner, err error) {
	project := lsfProjects[l.projectFrom].field
	out, err := l.run(ctx, "bjobs", "-u", "all", "-noheader", "-o", "stat user "+cmp.Or(project, "queue")+" combined_resreq delimiter='|'")
	for _, row := range rows(out, "|", 4) {
		if r, _ := parseLSF(row[3], "", allocation{1, 1}, l.resources.names()); row[0] == "PEND" && r.mentions(feature) {
			o := owner{user: row[1]}
			if project != "" {
				o.project = unless("default", row[2])
			}
			owners = append(owners, o)
		}
	}
	return owners, err
}

func (l lsf) hosts(ctx context.Context) ([]host, error) {
	out, err := l.run(ctx, "bhosts", "-noheader", "-o", "host_name")
	return l.listedHosts(strings.Fields(out)), err
}
