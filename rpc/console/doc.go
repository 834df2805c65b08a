// Package console serves a node's web dashboard at /ui/ on the API port.
//
// The dashboard is an ordinary API client. The page uses only the public JSON API of the node that served it. This
// package calls the same API in-process, with the user's credentials. Users therefore cannot see anything in the
// dashboard that they could not read with curl.
//
// The package uses these terms:
//
//	frame      the result of polling the cluster once: its status, its peers and the serving node's identity
//	feed       the frames for all viewers with the same credentials and tenant; a feed polls at most once a
//	           second, and only while it has viewers
//	viewer     one open page, which receives frames as Server-Sent Events from /ui/events
//
// API errors are sent to the page with status 200, so that they do not fill the browser's console. See [Refusals].
//
// Every node serves the dashboard. Followers forward the page's requests to the leader (X-Seatkeeper-Forward: 1), so
// the page talks to only one node and needs no CORS. If there is no leader, the node returns its local state and marks
// it as stale.
//
// Text from users, hosts and license files is never treated as HTML. The page only creates elements and sets their
// textContent. A Content-Security-Policy with Trusted Types enforces this rule, and a test checks it too. The files in
// assets are served as they are, with no build step and no third-party code.
//
// The page does not rely on the browser's clock. Times come from the API and the node's Date header, and only the
// time zone comes from the browser.
package console
