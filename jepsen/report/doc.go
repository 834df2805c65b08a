// Package report generates the HTML report of a run, index.html in the run's directory. The page is self-contained,
// with inline styles and charts. It works without JavaScript, which only adds a crosshair and zooming.
//
// A span divides the duration of the run into equal buckets. A series is a value over a span. A chart draws
// series, with the faults shaded behind them. A pool is identified by its tenant and feature.
//
// The report does not validate anything. Its verdicts come from package checker, and its charts help to explain
// them. Apart from sorting, generating the report takes linear time, and the page stays below 3 MB for a run of any
// size.
//
// The times of log entries are estimates. An entry is placed at the arrival of the first response that
// reflects it. Entries without a response are interpolated between their neighbors by cluster time.
package report
