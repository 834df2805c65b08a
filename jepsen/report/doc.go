// Package report generates the HTML report of a run, index.html in the run's directory. The page is self-contained,
// with inline styles and charts. The page works without JavaScript, which only adds a crosshair and zooming.
//
// A span divides the duration of the run into equal buckets. A series holds one value for each time bucket. A chart
// draws series, with the faults shaded behind them. A pool is identified by its tenant and feature.
//
// The report does not validate anything. The verdicts come from package checker, and the charts help to explain the
// verdicts. Apart from sorting, generating the report takes linear time, and the page stays below 3 MB for a run of any
// size.
//
// The times of log entries are estimates. A log entry gets the arrival time of the first response that reflects the
// entry. The times of other entries are interpolated from their neighbors, using cluster time.
package report
