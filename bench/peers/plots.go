package main

import (
	"bytes"
	"errors"
	"fmt"
	"html"
	"os"
	"path/filepath"
	"strings"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// The dimensions of a chart, in pixels. The labels are to the left of the bars, and the values are to the right.
const (
	chartWidth, margin    = 820, 16
	barsLeft, longestBar  = 370, 370
	lineHeight, barHeight = 22, 16
	baseline, textGap     = 13, 8
)

const ourColor, otherColor = "#0072b2", "#999999"

// panel is a group of bars that share a linear scale.
type panel struct {
	title string
	bars  []bar
}

// bar shows the median of a measurement.
type bar struct {
	label string
	got   spread
	// other is true for a system other than Seatkeeper.
	other bool
}

// drawChart writes an SVG file with labeled horizontal bars.
func drawChart(file string, panels []panel) error {
	var body bytes.Buffer
	y := margin
	text := func(x int, attributes, content string) {
		fmt.Fprintf(&body, "<text x=\"%d\" y=\"%d\"%s>%s</text>\n", x, y+baseline, attributes, html.EscapeString(content))
	}
	for _, p := range panels {
		most := 0.0
		for _, b := range p.bars {
			most = max(most, b.got.median())
		}
		if most == 0 {
			continue
		}
		text(margin, ` font-weight="bold"`, p.title)
		y += lineHeight
		for _, b := range p.bars {
			if len(b.got) == 0 {
				continue
			}
			color := ourColor
			if b.other {
				color = otherColor
			}
			length := max(1, int(b.got.median()/most*longestBar))
			text(barsLeft-textGap, ` text-anchor="end"`, b.label)
			fmt.Fprintf(&body, "<rect x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\" fill=\"%s\"/>\n", barsLeft, y, length, barHeight, color)
			text(barsLeft+length+textGap, "", short(b.got.median()))
			y += lineHeight
		}
		y += margin
	}
	const frame = `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="13">
<rect width="%[1]d" height="%[2]d" fill="white"/>
%[3]s</svg>
`
	return os.WriteFile(file, fmt.Appendf(nil, frame, chartWidth, y, &body), 0o644)
}

func drawFleet(r *results, dir string) error {
	var programs, idle []panel
	for _, row := range r.programRows() {
		programs = append(programs, panel{row.what, []bar{{"Seatkeeper", row.of(runFleet), false}, {"etcd", row.of(runEtcdFleet), true}}})
	}
	for _, row := range r.idleRows() {
		idle = append(idle, panel{row.what, []bar{{"Seatkeeper", row.of(runFleet), false}, {"etcd", row.of(runEtcdFleet), true}}})
	}
	return errors.Join(drawChart(filepath.Join(dir, "programs.svg"), programs), drawChart(filepath.Join(dir, "idle.svg"), idle))
}

func drawThroughput(r *results, dir string) error {
	return errors.Join(
		drawChart(filepath.Join(dir, "cycles.svg"), r.byClients("Cycles per second", cycles, perSecond, 1)),
		drawChart(filepath.Join(dir, "latency.svg"), r.byClients("p99 cycle latency (ms)", cycles, p99, 1e-3)),
		drawChart(filepath.Join(dir, "heartbeats.svg"), r.byClients("Sessions renewed per second", heartbeats, perSecond, 1)))
}

// byClients returns one panel for each number of clients.
func (r *results) byClients(title string, list []series, f field, scale float64) (panels []panel) {
	for _, n := range r.clients(list...) {
		p := panel{title: title + ", " + count(n)}
		for _, s := range list {
			p.bars = append(p.bars, bar{s.title, r.of(s, n, f).scaled(scale), !strings.HasPrefix(s.title, "Seatkeeper")})
		}
		panels = append(panels, p)
	}
	return panels
}

// drawSurge draws the latency of the low-traffic tenant under each kind of competing load.
func drawSurge(r *results, dir string) error {
	latency := func(title string, f func(load.Row) float64) panel {
		p := panel{title: title + " cycle latency of the quiet tenant (ms)"}
		for _, each := range []struct{ row, label string }{
			{"quiet tenant alone", "No competing load"},
			{"quiet tenant beside polite ones", "SDK clients, which honor Retry-After"},
			{"quiet tenant beside rude ones", "Clients that retry immediately"},
			{"quiet tenant beside streamed ones", "Clients that retry immediately on shared streams"},
		} {
			p.bars = append(p.bars, bar{label: each.label, got: r.singleRow("surge", each.row, f, 1000)})
		}
		return p
	}
	return drawChart(filepath.Join(dir, "surge.svg"), []panel{latency("Median", p50), latency("p99", p99)})
}
