package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

// slurm runs as PrologSlurmctld and EpilogSlurmctld on the controller, and reads the job from the environment.
type slurm struct{ *site }

const (
	// defaultLicenseServer is the server name of Seatkeeper's remote licenses in slurmdbd.
	defaultLicenseServer = "seatkeeper"
	// commentStart begins the note that the prolog appends to a job's comment.
	commentStart = "[seatkeeper: "
	// maxNote limits that note, because Slurm limits a comment to 1,024 bytes.
	maxNote = 400
)

// slurmProjects gives the prolog's variable and squeue's field for each source of the project.
var slurmProjects = map[string]struct{ variable, field string }{
	"account": {"SLURM_JOB_ACCOUNT", "Account"}, "wckey": {"SLURM_WCKEY", "WCKey"},
	"partition": {"SLURM_JOB_PARTITION", "Partition"}, "qos": {"SLURM_JOB_QOS", "QOS"},
}

// slurmProject cleans up a project. Slurm marks a default WCKey with "*", and lists all partitions of a pending job.
func slurmProject(text string) string {
	first, _, _ := strings.Cut(strings.TrimPrefix(text, "*"), ",")
	return unless("(null)", first)
}

func (s slurm) booking([]string) string {
	return slurmBookingPrefix(s.env("SLURM_CLUSTER_NAME")) + s.env("SLURM_JOB_ID")
}

func slurmBookingPrefix(cluster string) string { return "slurm-" + cluster + "-" }

func (s slurm) starting(ctx context.Context, _ []string) (*job, error) {
	id, requested := s.env("SLURM_JOB_ID"), s.env("SLURM_JOB_LICENSES")
	if id == "" {
		return nil, errors.New("SLURM_JOB_ID is not set: run this command as PrologSlurmctld")
	}
	var configured []slurmLicense
	if s.licenseServer == "" && strings.Contains(strings.ReplaceAll(requested, "@"+defaultLicenseServer, ""), "@") {
		var err error
		configured, err = s.licenses(ctx)
		s.warn(err)
	}
	featureOf := s.featureOf(configured)
	r, err := parseSlurm(requested, func(license string) string {
		s.warn(s.checkLicense(license))
		return featureOf(license)
	})
	if err != nil || !r.needsSeats() {
		return &job{}, err
	}
	if len(r) > 1 {
		// A release of Slurm that does not have this field fails or prints nothing.
		out, _ := s.run(ctx, "squeue", "--all", "--noheader", "--jobs="+id, "--Format=LicensesAlloc:0")
		out = unless("N/A", unless("(null)", strings.TrimSpace(out)))
		allocated, err := parseSlurm(out, featureOf)
		if out != "" && err == nil && len(allocated) == 1 && slices.ContainsFunc(r, func(d demand) bool { return maps.Equal(d, allocated[0]) }) {
			r = allocated
		}
	}
	j := &job{request: r, label: "Slurm job " + id + " " + s.env("SLURM_JOB_NAME")}
	j.owner = owner{s.env("SLURM_JOB_USER"), slurmProject(s.env(slurmProjects[s.projectFrom].variable))}
	if s.projectFrom == "qos" && j.project == "" { // the prolog gets SLURM_JOB_QOS only since Slurm 25.11
		out, err := s.run(ctx, "squeue", "--all", "--noheader", "--jobs="+id, "--Format=QOS:0")
		if err != nil {
			return nil, err
		}
		first, _, _ := strings.Cut(out, "\n") // the ID of an array's last task also selects the other tasks
		j.project = slurmProject(strings.TrimSpace(first))
	}
	if node := firstNode(s.env("SLURM_JOB_NODELIST")); node != "" {
		var hosts []host
		hosts, j.hostErr = s.nodes(ctx, "--nodes="+node)
		j.host = append(hosts, s.listedHost(node, node))[0] // most nodes are named like their hosts
	}
	return j, nil
}

// isOwnServer reports whether a server name is that of Seatkeeper's remote licenses.
func (s slurm) isOwnServer(server string) bool {
	return strings.EqualFold(server, cmp.Or(s.licenseServer, defaultLicenseServer))
}

// featureOf returns a function that maps a Slurm license to its feature, or to "" if the license is not Seatkeeper's.
// Unless --license-server is set, a remote license of any server counts if it is the only way to request the feature.
func (s slurm) featureOf(configured []slurmLicense) func(license string) string {
	return func(license string) string {
		name, server, remote := strings.Cut(license, "@")
		matches := s.resources.matching(name)
		if len(matches) != 1 {
			return ""
		}
		isOurs := func(l slurmLicense) bool {
			name, server, remote := strings.Cut(l.name, "@")
			return slices.Equal(s.resources.matching(name), matches) && (!remote || s.isOwnServer(server))
		}
		if remote && !s.isOwnServer(server) && (s.licenseServer != "" || slices.ContainsFunc(configured, isOurs)) {
			return ""
		}
		return matches[0]
	}
}

// checkLicense returns an error if a license seems to be Seatkeeper's, but no seats can be booked for it.
func (s slurm) checkLicense(license string) error {
	name, server, _ := strings.Cut(license, "@")
	switch matches := s.resources.matching(name); {
	case len(matches) > 1:
		return fmt.Errorf("no seats are booked for the Slurm license %s, because it matches %s: choose one in FEATURES, as in %s=%s",
			license, strings.Join(matches, " and "), name, s.resources[matches[0]].Feature)
	case len(matches) == 0 && s.isOwnServer(server):
		return fmt.Errorf("no seats are booked for the Slurm license %s, because it matches no feature: add its feature to FEATURES", license)
	}
	return nil
}

// parseSlurm parses a value of --licenses, such as "solver@db:2,mesh" or "solver:2|mesh".
func parseSlurm(text string, featureOf func(string) string) (r request, err error) {
	for _, alternative := range splitAny(text, "|") {
		d := demand{}
		for _, license := range splitAny(alternative, ",; ") {
			name, amount := license, "1"
			if i := strings.IndexAny(license, ":*="); i >= 0 {
				name, amount = license[:i], license[i+1:]
			}
			if feature := featureOf(name); feature != "" {
				if err := d.add(feature, amount, 1); err != nil {
					return nil, err
				}
			}
		}
		r = append(r, d)
		if len(r) > maxAlternatives {
			return nil, errTooManyAlternatives
		}
	}
	return r, nil
}

var nodeRange = lazyregexp.New(`\[([^],-]*)[^]]*\]`)

// firstNode returns the first name in a list such as "rack[1-2]n[07-12,15],login".
func firstNode(list string) string {
	first, _, _ := strings.Cut(nodeRange().ReplaceAllString(list, "$1"), ",")
	return first
}

// report keeps the reason for a refusal in the job's comment, after any text of the job's owner.
func (s slurm) report(ctx context.Context, _ []string, r *refusal) (err error) {
	id, old := s.env("SLURM_JOB_ID"), s.env("SLURM_JOB_COMMENT")
	if id == "" {
		return nil
	}
	comment, _, noted := strings.Cut(old, commentStart)
	comment = strings.TrimSpace(comment)
	if r != nil {
		comment = strings.TrimSpace(comment + " " + commentStart + printable(cli.OneLine(r.err.Error()), maxNote) + "]")
	}
	if r != nil || noted {
		_, err = s.run(ctx, "scontrol", "update", "JobId="+s.updateID(), "Comment="+comment)
	}
	return err
}

// updateID names exactly the current job. One task of an array has the ID of the whole array.
func (s slurm) updateID() string {
	if array, task := s.env("SLURM_ARRAY_JOB_ID"), s.env("SLURM_ARRAY_TASK_ID"); array != "" && task != "" {
		return array + "_" + task
	}
	return s.env("SLURM_JOB_ID")
}

var clusterName = lazyregexp.New(`(?m)^ClusterName *= *(\S+)`)

func (s slurm) cluster(ctx context.Context) (string, error) {
	out, err := s.run(ctx, "scontrol", "show", "config")
	if m := clusterName().FindStringSubmatch(out); m != nil {
		return m[1], nil
	}
	return "", cmp.Or(err, errors.New("scontrol show config does not list ClusterName"))
}

func (s slurm) active(ctx context.Context) (names []string, err error) {
	cluster, err := s.cluster(ctx)
	if err != nil {
		return nil, err
	}
	out, err := s.run(ctx, "squeue", "--all", "--noheader", "--states=CONFIGURING,RUNNING,SUSPENDED,STOPPED", "--format=%A")
	for id := range strings.FieldsSeq(out) {
		names = append(names, slurmBookingPrefix(cluster)+id)
	}
	return names, err
}

// slurmLicense is a license that Slurm counts.
type slurmLicense struct {
	name  string
	total int64
}

var licenseLine = lazyregexp.New(`(?m)^LicenseName=(\S+) +Total=(\d+)`)

func (s slurm) licenses(ctx context.Context) (list []slurmLicense, err error) {
	out, err := s.run(ctx, "scontrol", "--oneliner", "show", "licenses")
	for _, m := range licenseLine().FindAllStringSubmatch(out, -1) {
		total, _ := strconv.ParseInt(m[2], 10, 64)
		list = append(list, slurmLicense{m[1], total})
	}
	return list, err
}

// pendingJob is a Slurm job that waits and is not held.
type pendingJob struct {
	owner
	id       string
	request  request
	requeued bool
	eligible time.Time
}

func (s slurm) pendingJobs(ctx context.Context, featureOf func(string) string) (jobs []pendingJob, err error) {
	// The licenses come last because they can contain the separator. "none" needs a placeholder column.
	project := slurmProjects[s.projectFrom].field
	out, err := s.run(ctx, "squeue", "--all", "--noheader", "--states=PENDING",
		"--Format=JobArrayID:0|,UserName:0|,RestartCnt:0|,EligibleTime:0|,Reason:0|,"+cmp.Or(project, "Account")+":0|,Licenses:0")
	for _, row := range rows(out, "|", 7) {
		r, err := parseSlurm(row[6], featureOf)
		if err != nil || !r.needsSeats() || strings.Contains(row[4], "Held") || strings.HasPrefix(row[4], "Dependency") {
			continue
		}
		eligible, _ := strconv.ParseInt(row[3], 10, 64)
		j := pendingJob{owner: owner{user: row[1]}, id: row[0], request: r, requeued: row[2] != "0", eligible: time.Unix(eligible, 0)}
		if project != "" {
			j.project = slurmProject(row[5])
		}
		jobs = append(jobs, j)
	}
	return jobs, err
}

func (s slurm) pending(ctx context.Context, feature string) ([]owner, error) {
	configured, err := s.licenses(ctx)
	if err != nil {
		return nil, err
	}
	jobs, err := s.pendingJobs(ctx, s.featureOf(configured))
	return ownersOf(jobs, feature), err
}

func ownersOf(jobs []pendingJob, feature string) (owners []owner) {
	for _, j := range jobs {
		if j.request.mentions(feature) {
			owners = append(owners, j.owner)
		}
	}
	return owners
}

func (s slurm) hosts(ctx context.Context) ([]host, error) { return s.nodes(ctx, "--responding") }

// nodes returns the NodeHostname and NodeAddr of the nodes that match an option of sinfo.
func (s slurm) nodes(ctx context.Context, filter string) (list []host, err error) {
	out, err := s.run(ctx, "sinfo", "--all", "--noheader", "--Node", filter, "--format=%n|%o")
	for _, row := range rows(out, "|", 2) {
		list = append(list, s.listedHost(row[0], row[1]))
	}
	return slices.Compact(list), err // a node is listed once for each of its partitions
}
