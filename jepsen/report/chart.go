package report

import (
	"fmt"
	"html"
	"html/template"
	"math"
	"strconv"
	"strings"
)

// Sizes in SVG user units. The zoomable plot area is always 1000 units wide and 100 units high, whatever its
// size on the page.
const (
	fullWidth, halfWidth = 1160, 570
	// wideGutter is a left margin with room for fault names. narrowGutter is a left margin with room for numbers.
	wideGutter, narrowGutter = 112, 62
	rightGutter              = 10
	axisHeight               = 22
	labelHeight              = 14
	plotWidth                = 1000.0
	plotHeight               = 100.0
	// charWidth is the approximate width of a character, used to decide whether a label fits.
	charWidth = 6.0
)

// tick is a labeled position on an axis, from 0 to 1.
type tick struct {
	at    float64
	label string
}

// chart is an SVG chart whose x axis is the duration of the run.
type chart struct {
	title         string
	width, height int // height of the plot alone
	left          int
	end           int64
	ticks         []tick
	shaded        bool
	body          strings.Builder // shapes, in plot coordinates
	over          strings.Builder // labels, in page coordinates
}

func newChart(title string, width, height int, end int64) *chart {
	left := wideGutter
	if width < fullWidth {
		left = narrowGutter
	}
	return &chart{title: title, width: width, height: height, left: left, end: max(end, 1), shaded: true}
}

func (c *chart) plotPixels() float64 { return float64(c.width - c.left - rightGutter) }

func num(v float64) string {
	s := strconv.FormatFloat(v, 'f', 1, 64)
	return strings.TrimSuffix(s, ".0")
}

// toX converts a time to an x coordinate in the plot.
func (c *chart) toX(t int64) float64 {
	return min(max(float64(t)/float64(c.end), 0), 1) * plotWidth
}

// toY converts a fraction of the plot's height to a y coordinate, which increases downward.
func toY(share float64) float64 { return plotHeight * (1 - min(max(share, 0), 1)) }

// steps draws one value per bucket as a step line. NaN leaves a gap.
func (c *chart) steps(class string, values []float64, share func(float64) float64) {
	var d strings.Builder
	width := plotWidth / float64(len(values))
	pen, last := false, math.NaN()
	for i, v := range values {
		if math.IsNaN(v) {
			pen = false
			continue
		}
		y := toY(share(v))
		x := float64(i) * width
		switch {
		case !pen:
			fmt.Fprintf(&d, "M%s %s", num(x), num(y))
		case num(y) != num(last):
			fmt.Fprintf(&d, "H%sV%s", num(x), num(y))
		}
		if i+1 == len(values) || math.IsNaN(values[i+1]) {
			fmt.Fprintf(&d, "H%s", num(x+width))
		}
		pen, last = true, y
	}
	c.path(class, d.String())
}

// area fills the area between two series of values.
func (c *chart) area(class string, lower, upper []float64, share func(float64) float64) {
	var d strings.Builder
	width := plotWidth / float64(len(upper))
	for i := 0; i < len(upper); {
		if upper[i] <= lower[i] {
			i++
			continue
		}
		from := i
		for i < len(upper) && upper[i] > lower[i] {
			i++
		}
		fmt.Fprintf(&d, "M%s %s", num(float64(from)*width), num(toY(share(upper[from]))))
		for k := from; k < i; k++ {
			if k == from || num(toY(share(upper[k]))) != num(toY(share(upper[k-1]))) {
				fmt.Fprintf(&d, "H%sV%s", num(float64(k)*width), num(toY(share(upper[k]))))
			}
		}
		fmt.Fprintf(&d, "H%s", num(float64(i)*width))
		fmt.Fprintf(&d, "V%s", num(toY(share(lower[i-1]))))
		for k := i - 1; k >= from; k-- {
			if k == from || num(toY(share(lower[k]))) != num(toY(share(lower[k-1]))) {
				fmt.Fprintf(&d, "H%s", num(float64(k)*width))
				if k > from {
					fmt.Fprintf(&d, "V%s", num(toY(share(lower[k-1]))))
				}
			}
		}
		d.WriteString("Z")
	}
	c.path(class, d.String())
}

// dots draws a dot for each value that is not NaN.
func (c *chart) dots(class string, values []float64, share func(float64) float64) {
	var d strings.Builder
	width := plotWidth / float64(len(values))
	for i, v := range values {
		if !math.IsNaN(v) {
			fmt.Fprintf(&d, "M%s %sh0", num((float64(i)+0.5)*width), num(toY(share(v))))
		}
	}
	c.path(class, d.String())
}

// line draws a line through the values, with each value at the center of its time bucket. NaN leaves a gap.
func (c *chart) line(class string, values []float64, share func(float64) float64) {
	var d strings.Builder
	width := plotWidth / float64(len(values))
	pen := false
	for i, v := range values {
		if math.IsNaN(v) {
			pen = false
			continue
		}
		step := "L"
		if !pen {
			step = "M"
		}
		x := (float64(i) + 0.5) * width
		fmt.Fprintf(&d, "%s%s %s", step, num(x), num(toY(share(v))))
		if !pen && (i+1 == len(values) || math.IsNaN(values[i+1])) {
			d.WriteString("h.1") // make an isolated point visible
		}
		pen = true
	}
	c.path(class, d.String())
}

func (c *chart) path(class, d string) {
	if d != "" {
		fmt.Fprintf(&c.body, `<path class="%s" d="%s"/>`, html.EscapeString(class), d)
	}
}

// box draws a rectangle. Horizontal positions are in thousandths of the plot's width, and vertical positions are
// fractions of the plot's height. The last argument is an optional tooltip.
func (c *chart) box(class string, from, to, low, high float64, hover string) {
	const thinnest = 0.8
	fmt.Fprintf(&c.body, `<rect class="%s" x="%s" y="%s" width="%s" height="%s"`, html.EscapeString(class), num(from), num(toY(high)),
		num(max(to-from, thinnest)), num((high-low)*plotHeight))
	if hover == "" {
		c.body.WriteString("/>")
		return
	}
	fmt.Fprintf(&c.body, "><title>%s</title></rect>", html.EscapeString(hover))
}

// label writes text over a section of the plot. The text is hidden if it does not fit.
func (c *chart) label(class, text string, from, to, height float64) {
	y := labelHeight + float64(c.height)*(1-height)
	c.place(&c.over, class, text, from, to, y)
}

func (c *chart) place(b *strings.Builder, class, text string, from, to, y float64) {
	pixels := (to - from) / plotWidth * c.plotPixels()
	hidden := ""
	if pixels < charWidth*float64(len([]rune(text))) {
		hidden = ` visibility="hidden"`
	}
	fmt.Fprintf(b, `<text class="over %s" x="%s" y="%s" data-a="%s" data-b="%s"%s>%s</text>`, html.EscapeString(class),
		num(float64(c.left)+(from+to)/2/plotWidth*c.plotPixels()), num(y), num(from), num(to), hidden, html.EscapeString(text))
}

// maxLabels limits the fault labels on a chart. If a run has more faults, the chart shows no labels.
const maxLabels = 80

// faultLabels writes the names of the shaded faults above the plot.
func (c *chart) faultLabels(list []drawn) {
	if c.width < fullWidth || len(list) > maxLabels {
		return // too few labels would fit
	}
	for _, s := range list {
		if s.fault == nil {
			continue
		}
		text := clip(s.fault.Family, 30)
		if pixels := (s.to - s.from) / plotWidth * c.plotPixels(); pixels < charWidth*float64(len(text)) {
			text, _, _ = strings.Cut(clip(s.fault.ID, 8), "-")
		}
		c.place(&c.over, "fault "+s.class, text, s.from, s.to, labelHeight-4)
	}
}

func (c *chart) svg() template.HTML {
	var b strings.Builder
	total := labelHeight + c.height + axisHeight
	fmt.Fprintf(&b, `<svg class="chart" viewBox="0 0 %d %d" data-left="%d" data-width="%s" role="img" aria-label="%s">`, c.width, total,
		c.left, num(c.plotPixels()), html.EscapeString(c.title))
	right := c.width - rightGutter
	for _, t := range c.ticks {
		y := labelHeight + float64(c.height)*(1-t.at)
		fmt.Fprintf(&b, `<path class="grid" d="M%d %sH%d"/>`, c.left, num(y), right)
		fmt.Fprintf(&b, `<text class="y" x="%d" y="%s">%s</text>`, c.left-8, num(y+3.5), html.EscapeString(t.label))
	}
	fmt.Fprintf(&b, `<svg class="plot" x="%d" y="%d" width="%s" height="%d" viewBox="0 0 1000 100" preserveAspectRatio="none">`, c.left, labelHeight,
		num(c.plotPixels()), c.height)
	if c.shaded {
		b.WriteString(`<use href="#shade"/>`)
	}
	b.WriteString(c.body.String())
	b.WriteString(`</svg>`)
	bottom := labelHeight + c.height
	fmt.Fprintf(&b, `<path class="base" d="M%d %dH%d"/><g class="x" data-y="%d">`, c.left, bottom, right, bottom+15)
	for _, t := range timeTicks(c.end, int(c.plotPixels()/100)) {
		fmt.Fprintf(&b, `<text x="%s" y="%d">%s</text>`, num(float64(c.left)+t.at*c.plotPixels()), bottom+15, t.label)
	}
	fmt.Fprintf(&b, `</g>%s<path class="cross" d="M0 %dV%d"/></svg>`, c.over.String(), labelHeight, bottom)
	return template.HTML(b.String()) // all text in the chart has been escaped
}

// timeTicks returns approximately the wanted number of ticks for the time axis, at round times.
func timeTicks(end int64, wanted int) []tick {
	steps := []float64{.001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14400, 28800, 86400}
	s := float64(end) / 1e9
	step := steps[len(steps)-1]
	for _, x := range steps {
		if s/x <= float64(max(wanted, 2)) {
			step = x
			break
		}
	}
	for s/step > 50 {
		step *= 2
	}
	var list []tick
	for i := 0; float64(i)*step <= s; i++ {
		list = append(list, tick{float64(i) * step / s, clockText(float64(i)*step, step)})
	}
	return list
}

// clockText formats a time since the start of the run, such as 1.5 s, 12 s, 3:20 or 1:02:00.
func clockText(s, step float64) string {
	switch {
	case step < 1:
		return strconv.FormatFloat(s, 'g', 4, 64) + " s"
	case s < 60:
		return strconv.FormatFloat(s, 'g', 4, 64) + " s"
	case s < 3600:
		return fmt.Sprintf("%d:%02d", int(s)/60, int(s)%60)
	}
	return fmt.Sprintf("%d:%02d:%02d", int(s)/3600, int(s)/60%60, int(s)%60)
}

// countTicks returns axis ticks at round numbers, given the approximate maximum value and the minimum distance between
// ticks. The second result is the value at the top of the plot.
func countTicks(top, least float64) (list []tick, scale float64) {
	const most = 4
	top = max(top, least)
	step := least
	for ten := math.Pow(10, math.Floor(math.Log10(top))-1); top/step > most; ten *= 10 {
		for _, k := range []float64{1, 2, 5} {
			if step = max(least, ten*k); top/step <= most {
				break
			}
		}
	}
	scale = top * 1.06
	for i := 0; float64(i)*step <= scale; i++ {
		list = append(list, tick{float64(i) * step / scale, strconv.FormatFloat(float64(i)*step, 'f', -1, 64)})
	}
	return list, scale
}

// clip truncates text to the given number of characters.
func clip(s string, most int) string {
	if r := []rune(s); len(r) > most {
		return string(r[:most-1]) + "…"
	}
	return s
}
