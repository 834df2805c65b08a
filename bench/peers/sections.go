package main

import (
	"fmt"
	"slices"
	"strings"
)

// section is a part of the benchmarks page that can be measured independently.
type section struct {
	name string
	// runs returns the section's commands.
	runs  func(c *comparison) schedule
	write func(m *markdown, r *results, plots string)
	// draw, if not nil, writes the section's plots to a directory.
	draw func(r *results, dir string) error
}

// schedule lists the commands of a section.
type schedule struct {
	// single holds the commands that measure only Seatkeeper. These commands run first, in order.
	single []command
	// round holds the commands that run once in every round.
	round []command
	// If isolated is set, each command runs in a separate network namespace, provided that the machine allows it.
	isolated bool
}

// command is one run of a benchmark. The name is the key under which the run's report is stored.
type command struct {
	name string
	args []string
}

// sections lists the sections in the order of the page.
var sections = []section{
	{"site", (*comparison).site, (*markdown).site, nil},
	{"fleet", (*comparison).fleet, (*markdown).fleet, drawFleet},
	{"distance", (*comparison).distance, (*markdown).distance, nil},
	{"throughput", (*comparison).throughput, (*markdown).throughput, drawThroughput},
	{"failover", (*comparison).failover, (*markdown).failover, nil},
	{"fairness", (*comparison).fairness, (*markdown).fairness, drawSurge},
	{"leases", (*comparison).leases, (*markdown).leases, nil},
}

func sectionNames() (names []string) {
	for _, s := range sections {
		names = append(names, s.name)
	}
	return names
}

// chooseSections returns the sections that a comma-separated list names, in the order of the page.
func chooseSections(list string) ([]section, error) {
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(sectionNames(), name) {
			return nil, fmt.Errorf("unknown section %q; choose from %s", name, strings.Join(sectionNames(), ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(sections), func(s section) bool { return !slices.Contains(names, s.name) }), nil
}

// Names of the benchmarks of the site section.
const (
	runSite       = "site"
	runLargeFleet = "large fleet"
)

// Names of the benchmarks that run in each round.
const (
	runFleet     = "fleet"
	runEtcdFleet = "etcd, fleet"
	runCycle     = "cycle"
	runSDK       = "cycle, Go SDK"
	runHeartbeat = "heartbeat"
	runEtcd      = "etcd"
	runRedis     = "redis"
)

// plan holds the sizes and durations of the benchmarks.
type plan struct {
	rounds             int
	clients, beatCount string
	duration, warmup   string // for each step of the cycle benchmark
	beatTime, beatWarm string // for each step of the heartbeat benchmark
	probe              string
	sessions           string
	singleTime         string // for each step of the Seatkeeper-only benchmarks
	surgeTime          string // for each step of the surge benchmark

	kills, leases, fall string
	expiryLife          string

	programs, startRate                   string
	idleTime, holdTime, startTime         string
	stormHolders, stormCallers, stormTime string

	// siteSteps lists the heartbeat rates that the page needs, apart from siteRate. See smallSiteRate and profiles.
	siteSessions, siteRate, siteTime, freezeTime string
	siteSteps, stepTime                          string
	largePrograms, largeRate, largeProfile       string
}

var (
	// In a full run, the simulated programs start over a multiple of 36 s, which is the mean heartbeat interval of the
	// default profile. The programs' heartbeats are therefore spread evenly while CPU use is measured. The start rates
	// are low enough for a slow machine with two cores. The idle time covers two forced garbage collections, so that
	// the memory has settled.
	fullPlan = plan{rounds: 3, clients: "1,64,256", beatCount: "1,64", duration: "4s", warmup: "1s", beatTime: "3s", beatWarm: "1s", probe: "1500ms",
		sessions: "20000", kills: "30", leases: "1000000", fall: "100000", singleTime: "10s", surgeTime: "10s", expiryLife: "30s",
		programs: "5000", startRate: "70", idleTime: "5m", holdTime: "40s", startTime: "5s",
		stormHolders: "500", stormCallers: "3000", stormTime: "45s",
		siteSessions: "100000", siteRate: "2800", siteTime: "5m", freezeTime: "1m", siteSteps: "112,140,280,1120,1680", stepTime: "15s",
		largePrograms: "15000", largeRate: "69.4", largeProfile: "default"}
	quickPlan = plan{rounds: 2, clients: "1,64", beatCount: "64", duration: "1500ms", warmup: "500ms", beatTime: "1500ms", beatWarm: "500ms", probe: "500ms",
		sessions: "2000", kills: "5", leases: "50000", fall: "10000", singleTime: "2s", surgeTime: "1s", expiryLife: "10s",
		programs: "200", startRate: "100", idleTime: "2s", holdTime: "2s", startTime: "1500ms",
		stormHolders: "50", stormCallers: "100", stormTime: "2s",
		siteSessions: "500", siteRate: "280", siteTime: "4s", freezeTime: "1s", siteSteps: "112,140", stepTime: "1s",
		largePrograms: "200", largeRate: "100", largeProfile: "ci"}
)

// ours returns the command line of one of Seatkeeper's benchmarks.
func (c *comparison) ours(bench string, args ...string) []string {
	return append([]string{c.seatkeeper, "bench", bench, "-o", "json"}, args...)
}

func (c *comparison) site() schedule {
	p := c.plan
	return schedule{isolated: true, single: []command{
		{runSite, c.ours("site", "--sessions", p.siteSessions, "--rate", p.siteRate, "--duration", p.siteTime, "--round-trip", "50ms",
			"--freeze", p.freezeTime, "--steps", p.siteSteps, "--step-duration", p.stepTime)},
		{runLargeFleet, c.ours("fleet", "--phases", "hold,reconnect", "--programs", p.largePrograms, "--rate", p.largeRate,
			"--idle", "2s", "--hold", p.holdTime, "--profile", p.largeProfile)},
	}}
}

func (c *comparison) fleet() schedule {
	p := c.plan
	shape := []string{"--programs", p.programs, "--rate", p.startRate, "--idle", p.idleTime, "--hold", p.holdTime, "--duration", p.startTime, "--warmup", p.warmup}
	return schedule{isolated: true,
		single: []command{
			{"storm", c.ours("fleet", "--phases", "storm", "--storm-holders", p.stormHolders, "--storm-callers", p.stormCallers, "--storm-duration", p.stormTime)},
		},
		round: []command{
			{runFleet, append(c.ours("fleet", "--phases", "hold,start"), shape...)},
			{runEtcdFleet, append([]string{c.self, "fleet"}, shape...)},
		}}
}

func (c *comparison) distance() schedule {
	return schedule{single: []command{{"distance", c.ours("distance")}}}
}

func (c *comparison) throughput() schedule {
	p := c.plan
	cycle := func(args ...string) []string {
		return c.ours("cycle", append(args, "--clients", p.clients, "--duration", p.duration, "--warmup", p.warmup)...)
	}
	peer := func(system string) []string {
		return []string{c.self, "run", "-system", system, "-clients", p.clients, "-duration", p.duration, "-warmup", p.warmup,
			"-heartbeats", p.beatCount, "-heartbeat-duration", p.beatTime}
	}
	return schedule{round: []command{
		{runCycle, cycle("--probe", p.probe)},
		{runSDK, cycle("--via", "sdk", "--limits=false")},
		{runEtcd, peer("etcd")},
		{runHeartbeat, c.ours("heartbeat", "--clients", p.beatCount, "--duration", p.beatTime, "--warmup", p.beatWarm, "--sessions", p.sessions)},
		{runRedis, peer("redis")},
	}}
}

func (c *comparison) failover() schedule {
	return schedule{single: []command{
		{"failover", c.ours("failover", "--kills", c.plan.kills)},
		{"frozen", c.ours("failover", "--kills", c.plan.kills, "--freeze")},
	}}
}

// fairness repeats its benchmark for each round, because a single p99 latency depends on few samples.
func (c *comparison) fairness() schedule {
	p := c.plan
	return schedule{single: slices.Repeat([]command{
		{"surge", c.ours("surge", "--duration", p.surgeTime, "--warmup", p.warmup, "--server-cpus", "0", "--client-cpus", "1")},
	}, p.rounds)}
}

// leases runs its benchmark once less than there are rounds, because filling the cluster takes minutes.
func (c *comparison) leases() schedule {
	p := c.plan
	return schedule{single: slices.Repeat([]command{
		{"million", c.ours("million", "--leases", p.leases, "--expiring", p.fall, "--duration", p.singleTime, "--warmup", p.warmup, "--lifespan", p.expiryLife)},
	}, max(1, p.rounds-1))}
}
