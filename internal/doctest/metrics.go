package doctest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics is a prometheus.Registerer that lists what is registered. Unlike a scrape, it also sees the metrics that have
// no series yet.
type Metrics struct {
	// NoLabels fills an empty Labels cell. Set it for metrics that a node does not always export, because an end-to-end
	// test expects a node to export every metric with an empty cell.
	NoLabels string

	collectors []prometheus.Collector
}

func (m *Metrics) Register(c prometheus.Collector) error {
	m.MustRegister(c)
	return nil
}

func (m *Metrics) MustRegister(c ...prometheus.Collector) { m.collectors = append(m.collectors, c...) }

func (m *Metrics) Unregister(prometheus.Collector) bool { return false }

// Table checks or rewrites the named region of a page with the registered metrics of Seatkeeper.
func (m *Metrics) Table(t *testing.T, page, region string) {
	t.Helper()
	var rows [][]string
	for _, c := range m.collectors {
		for _, desc := range describe(c) {
			// A description exposes its fields only through its String method.
			var name, help string
			_, err := fmt.Sscanf(desc.String(), "Desc{fqName: %q, help: %q,", &name, &help)
			_, labels, found := strings.Cut(desc.String(), "variableLabels: {")
			if err != nil || !found {
				t.Fatalf("cannot parse %s: %v", desc, err)
			}
			labels = strings.ReplaceAll(strings.TrimRight(labels, "}"), ",", ", ")
			if strings.HasPrefix(name, "seatkeeper_") {
				rows = append(rows, []string{"`" + name + "`", typeOf(c, name), cmp.Or(labels, m.NoLabels), help})
			}
		}
	}
	slices.SortFunc(rows, slices.Compare)
	Table(t, page, region, []string{"Metric", "Type", "Labels", "Meaning"}, rows)
}

func describe(c prometheus.Collector) []*prometheus.Desc {
	descs := make(chan *prometheus.Desc)
	go func() {
		c.Describe(descs)
		close(descs)
	}()
	var list []*prometheus.Desc
	for desc := range descs {
		list = append(list, desc)
	}
	return list
}

// typeOf relies on Prometheus's naming convention for counters, because a description has no type.
func typeOf(c prometheus.Collector, name string) string {
	switch c.(type) {
	case prometheus.Histogram, *prometheus.HistogramVec:
		return "histogram"
	}
	if strings.HasSuffix(name, "_total") {
		return "counter"
	}
	return "gauge"
}
