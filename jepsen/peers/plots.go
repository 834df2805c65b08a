package main

import (
	"errors"
	"image/color"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

const plotWidth, plotHeight = 8 * vg.Inch, 4 * vg.Inch

// colours is a palette for readers with color blindness (Okabe and Ito).
var colours = []color.Color{
	color.RGBA{0, 114, 178, 255}, color.RGBA{213, 94, 0, 255}, color.RGBA{230, 159, 0, 255},
	color.RGBA{0, 158, 115, 255}, color.RGBA{204, 121, 167, 255}, color.RGBA{86, 180, 233, 255},
	color.RGBA{90, 90, 90, 255}, color.RGBA{240, 228, 66, 255},
	color.RGBA{170, 170, 170, 255},
}

// line is one line of a plot. A line holds the measurements and their positions on the x axis.
type line struct {
	title string
	at    []int
	y     []spread
}

func drawThroughput(r *results, dir string) error {
	for _, each := range []struct {
		file, title, y string
		list           []series
		f              field
	}{
		{"cycles.svg", "Durable checkout and check-in", "cycles/s", cycles, perSecond},
		{"latency.svg", "p99 cycle latency", "ms", cycles, func(r load.Row) float64 { return r.Latency.P99 / 1000 }},
		{"heartbeats.svg", "Heartbeats", "sessions renewed/s", heartbeats, perSecond},
	} {
		clients := r.clients(each.list...)
		var names []string
		for _, n := range clients {
			names = append(names, strconv.Itoa(n))
		}
		var lines []line
		for _, s := range each.list {
			l := line{title: s.title}
			for i, n := range clients {
				if v := r.of(s, n, each.f); len(v) > 0 && v.median() > 0 {
					l.at, l.y = append(l.at, i), append(l.y, v)
				}
			}
			lines = append(lines, l)
		}
		if err := drawLines(filepath.Join(dir, each.file), each.title, "clients", each.y, names, lines); err != nil {
			return err
		}
	}
	return nil
}

// drawSurge plots the latency of the low-traffic tenant under each kind of competing load.
func drawSurge(r *results, dir string) error {
	reports := r.Single["surge"]
	if len(reports) == 0 {
		return nil
	}
	var lines []line
	for _, each := range []struct{ row, title string }{
		{"quiet tenant alone", "no competing load"},
		{"quiet tenant beside polite ones", "SDK clients, which honor Retry-After"},
		{"quiet tenant beside rude ones", "clients that retry immediately"},
		{"quiet tenant beside streamed ones", "clients that retry immediately on shared streams"},
	} {
		l := line{title: each.title}
		for i, f := range []field{p50, p90, p95, p99, func(row load.Row) float64 { return row.Latency.Max }} {
			if ms := r.singleRow("surge", each.row, f, 1000); ms.median() > 0 {
				l.at, l.y = append(l.at, i), append(l.y, ms)
			}
		}
		if len(l.at) > 0 {
			lines = append(lines, l)
		}
	}
	return drawLines(filepath.Join(dir, "surge.svg"), "Latency of a quiet tenant under competing load", "percentile of cycle latency", "ms",
		[]string{"p50", "p90", "p95", "p99", "max"}, lines)
}

// drawLines draws one plot. The y axis is logarithmic, because the rates differ by orders of magnitude.
func drawLines(file, title, xTitle, yTitle string, names []string, lines []line) error {
	p := plot.New()
	p.Title.Padding = vg.Points(6)
	p.Title.Text, p.X.Label.Text, p.Y.Label.Text = title, xTitle, yTitle
	p.Y.Scale, p.Y.Tick.Marker = plot.LogScale{}, plot.LogTicks{Prec: -1}
	p.NominalX(names...)
	p.X.Min, p.X.Max = -0.3, float64(len(names))-0.7
	// Put the legend on the left, so that its text still fits if the SVG viewer uses a wider font.
	p.Legend.Top, p.Legend.Left = false, true
	p.Legend.XOffs, p.Legend.Padding = vg.Points(4), vg.Points(2)
	grid := plotter.NewGrid()
	grid.Vertical.Color = nil
	grid.Horizontal.Color = color.Gray{190}
	p.Add(grid)
	least := math.Inf(1)
	for i, l := range lines {
		if len(l.at) == 0 {
			continue
		}
		points := &spreadPoints{}
		for k, at := range l.at {
			// Offset the lines slightly, so that their error bars do not overlap.
			points.add(float64(at)+0.03*(float64(i)-float64(len(lines)-1)/2), l.y[k])
			least = min(least, points.low(k))
		}
		drawn, dots, err := plotter.NewLinePoints(points)
		if err != nil {
			return err
		}
		whiskers, err := plotter.NewYErrorBars(points)
		if err != nil {
			return err
		}
		c := colours[i%len(colours)]
		drawn.Color, dots.Color, whiskers.Color = c, c, c
		drawn.Width, dots.Shape, dots.Radius = vg.Points(1.5), draw.CircleGlyph{}, vg.Points(3)
		p.Add(drawn, dots, whiskers)
		p.Legend.Add(l.title, drawn, dots)
	}
	// Leave room for the legend below the lines.
	p.Y.Min = least / math.Pow(2, 1+float64(len(lines)))
	canvas := vgsvg.New(plotWidth, plotHeight)
	const margin = 8
	p.Draw(draw.Crop(draw.New(canvas), margin, -margin, margin, -margin))
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	_, err = canvas.WriteTo(f)
	return errors.Join(err, f.Close())
}

// spreadPoints holds medians, with error bars from the minimum to the maximum.
type spreadPoints struct {
	plotter.XYs
	plotter.YErrors
}

func (s *spreadPoints) add(x float64, y spread) {
	m := y.median()
	low, high := m, m
	for _, v := range y {
		low, high = min(low, v), max(high, v)
	}
	s.XYs = append(s.XYs, plotter.XY{X: x, Y: m})
	s.YErrors = append(s.YErrors, struct{ Low, High float64 }{m - low, high - m})
}

func (s *spreadPoints) low(i int) float64 { return s.XYs[i].Y - s.YErrors[i].Low }
