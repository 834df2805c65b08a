package load

import (
	"math"
	"time"
)

// Schema identifies the JSON format of a Report. Increase the version number for any change that existing readers would
// misinterpret.
const Schema = "seatkeeper-bench/1"

// Report holds the results of one run of one benchmark on one system.
type Report struct {
	Schema string `json:"schema"`
	// Bench is the name of the benchmark, such as "cycle". System is the name of the system under test.
	Bench   string    `json:"bench"`
	System  string    `json:"system"`
	Version string    `json:"version"`
	Started time.Time `json:"started"`
	Machine Machine   `json:"machine"`
	// Settings holds the parameters of the run, by name.
	Settings map[string]string `json:"settings,omitempty"`
	Rows     []Row             `json:"rows"`
	Values   []Value           `json:"values,omitempty"`
	// Notes explain how to interpret the results.
	Notes []string `json:"notes,omitempty"`
}

// NewReport starts a report for the current time and machine. The dir argument is the servers' data
// directory.
func NewReport(bench, system, version, dir string) *Report {
	return &Report{Schema: Schema, Bench: bench, System: system, Version: version, Started: time.Now().UTC().Truncate(time.Second),
		Machine: ThisMachine(dir), Settings: map[string]string{}, Rows: []Row{}}
}

// Row holds the results of one measured period of load.
type Row struct {
	Name          string  `json:"name"`
	Clients       int     `json:"clients"`
	Seconds       float64 `json:"seconds"`
	WarmupSeconds float64 `json:"warmup_seconds"`
	// Rate is the target number of operations per second of an open loop, or 0 for a closed loop.
	Rate float64 `json:"rate"`
	// Count is the number of completed units of work. An operation is one unit unless it calls Meter.Units.
	Count     int64   `json:"count"`
	PerSecond float64 `json:"per_second"`
	// Unsent counts the operations that an open loop scheduled but never started.
	Unsent int64 `json:"unsent"`
	// Errors counts failed operations by reason. Failed operations are excluded from Latency.
	Errors  map[string]int64 `json:"errors,omitempty"`
	Latency Latency          `json:"latency_us"`
}

// Failed is how many operations failed.
func (r Row) Failed() int64 {
	var n int64
	for _, k := range r.Errors {
		n += k
	}
	return n
}

// Latency holds statistics in microseconds, from an HDR histogram with three significant digits.
type Latency struct {
	Min  float64 `json:"min"`
	Mean float64 `json:"mean"`
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P95  float64 `json:"p95"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p999"`
	Max  float64 `json:"max"`
}

// Value is a named measurement that does not belong to a row.
type Value struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Unit  string  `json:"unit"`
}

// Add puts a value into the report. It omits a value that is not finite, such as a ratio to a row that counted no
// operation, because JSON cannot represent it and the whole report would be lost.
func (r *Report) Add(name string, value float64, unit string) {
	if math.IsInf(value, 0) || math.IsNaN(value) {
		return
	}
	r.Values = append(r.Values, Value{name, value, unit})
}

// Row finds a row by name and number of clients. If clients is 0, any number matches.
func (r *Report) Row(name string, clients int) (Row, bool) {
	for _, row := range r.Rows {
		if row.Name == name && (clients == 0 || row.Clients == clients) {
			return row, true
		}
	}
	return Row{}, false
}

// Find finds a value by name.
func (r *Report) Find(name string) (Value, bool) {
	for _, v := range r.Values {
		if v.Name == name {
			return v, true
		}
	}
	return Value{}, false
}

// NoteElection begins each note that quotes a node's log line about an election.
const NoteElection = "election: "
