package consumer

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// A consumer holds the data that a metrics exporter or job scheduler would extract from "lmstat -a" output.
type consumer struct {
	Servers  map[string]bool // whether each server is up, keyed by its host name without the domain
	Vendors  map[string]string
	Features []SeenFeature
}

type SeenFeature struct {
	Name                   string
	Issued, Used           int
	Lines, Reserved, Queue int // the seats that users hold, the reserved seats, and the number of queued requests
}

var (
	reList     = regexp.MustCompile(`^License server status: (\d+@[^,]+(?:,\d+@[^,]+)*)$`)
	reServer   = regexp.MustCompile(`^([A-Za-z0-9.-]+): license server UP (?:\(MASTER\) )?v[\d.]+$`)
	reNoServer = regexp.MustCompile(`^([A-Za-z0-9-]+): Cannot connect to license server system\. \(-\d+,\d+:\d+ ".*"\)$`)
	reVendor   = regexp.MustCompile(`^  (\w+): UP (v[\d.]+)$`)
	reFeature  = regexp.MustCompile(`^Users of (\S+):  \(Total of (\d+) (licenses?) issued;  Total of (\d+) (licenses?) in use\)$`)
	reFree     = regexp.MustCompile(`^Users of (\S+):  \(Uncounted, node-locked\)$`)
	reUnserved = regexp.MustCompile(`^Users of (\S+):  \(Error: \d+ licenses?, unsupported by licensed server\)$`)
	reBlock    = regexp.MustCompile(`^  "(\S+)" v([\w.]+), vendor: (\w+)(?:, expiry: (\d{1,2}-[a-z]{3}-\d{1,4}))?$`)
	reReserved = regexp.MustCompile(`^\t(?:1 RESERVATION|(\d+) RESERVATIONs) for (USER|HOST|DISPLAY|GROUP|HOST_GROUP|INTERNET|PROJECT) (\S+) \([A-Za-z0-9.-]+/\d+\)$`)
	reUser     = regexp.MustCompile(`^    ([!-~]+) ([A-Za-z0-9.-]+) ([!-~]*)(?: \S+:\S+)? \(v([\w.]+)\) \(([A-Za-z0-9.-]+)/(\d+) (\d+)\), start (Mon|Tue|Wed|Thu|Fri|Sat|Sun) (\d{1,2})/(\d{1,2}) (\d{1,2}):(\d\d)(?:, (\d+) licenses)?(?:  \(linger: \d+ / \d+\))?$`)
	reQueued   = regexp.MustCompile(`^    (\S+) ([A-Za-z0-9.-]+) (\S*) ([\w.]+) \(v([\w.]+)\) \(([A-Za-z0-9.-]+)/(\d+) (\d+)\) queued for (\d+) licenses?$`)
	reKind     = regexp.MustCompile(`^  (floating license|uncounted nodelocked license)$`)
)

// Read parses "lmstat -a" output. Read fails on any line that metrics exporters and job schedulers would not recognize.
func Read(text string) (*consumer, error) {
	c := &consumer{Servers: map[string]bool{}, Vendors: map[string]string{}}
	if strings.Count(text, "Feature usage info:") > 1 {
		return nil, fmt.Errorf("the output has several feature headings, but tools read only the first")
	}
	labels := map[string]bool{}
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	number := func(s string) int {
		n, err := strconv.Atoi(s)
		if err != nil {
			return 1 // lmstat omits a count of 1
		}
		return n
	}
	for i, l := range lines {
		if (strings.HasPrefix(l, "Users of ") || reList.MatchString(l)) && (i == 0 || lines[i-1] != "") {
			return nil, fmt.Errorf("line %d: no blank line before %q", i+1, l)
		}
		var f *SeenFeature
		if len(c.Features) > 0 {
			f = &c.Features[len(c.Features)-1]
		}
		if m := reList.FindStringSubmatch(l); m != nil {
			for _, s := range strings.Split(m[1], ",") {
				_, host, _ := strings.Cut(s, "@")
				label, _, _ := strings.Cut(host, ".")
				if labels[label] || regexp.MustCompile(`^\d+$`).MatchString(label) {
					return nil, fmt.Errorf("line %d: host label %q is duplicated or numeric", i+1, label)
				}
				labels[label] = true
			}
		} else if m := reServer.FindStringSubmatch(l); m != nil {
			label, _, _ := strings.Cut(m[1], ".")
			if !labels[label] {
				return nil, fmt.Errorf("line %d: %s is not in the list of servers", i+1, label)
			}
			c.Servers[label] = true
		} else if m := reNoServer.FindStringSubmatch(l); m != nil {
			c.Servers[m[1]] = false
		} else if m := reVendor.FindStringSubmatch(l); m != nil {
			c.Vendors[m[1]] = m[2]
			if !reVendor.MatchString(lines[i-1]) && (lines[i-1] != "" || !strings.HasPrefix(lines[i-2], "Vendor daemon status (on ")) {
				return nil, fmt.Errorf("line %d: no blank line after the vendor's heading", i+1)
			}
		} else if m := reFeature.FindStringSubmatch(l); m != nil {
			if (m[2] == "1") != (m[3] == "license") || (m[4] == "1") != (m[5] == "license") {
				return nil, fmt.Errorf("line %d: wrong singular or plural in %q", i+1, l)
			}
			c.Features = append(c.Features, SeenFeature{Name: m[1], Issued: number(m[2]), Used: number(m[4])})
		} else if m := reFree.FindStringSubmatch(l); m != nil {
			c.Features = append(c.Features, SeenFeature{Name: m[1], Used: -1})
		} else if m := reUnserved.FindStringSubmatch(l); m != nil {
			c.Features = append(c.Features, SeenFeature{Name: m[1]})
		} else if m := reReserved.FindStringSubmatch(l); m != nil {
			f.Reserved += number(m[1])
		} else if m := reUser.FindStringSubmatch(l); m != nil {
			if m[13] == "1" {
				return nil, fmt.Errorf("line %d: a count of 1 must be omitted", i+1)
			}
			f.Lines += number(m[13])
		} else if m := reQueued.FindStringSubmatch(l); m != nil {
			f.Queue++
		} else if l == "" || reKind.MatchString(l) || reBlock.MatchString(l) || l == "lmutil - Seatkeeper lmstat-format view" || l == "Feature usage info:" ||
			strings.HasPrefix(l, "Flexible License Manager status on ") || strings.HasPrefix(l, "    License file(s) on ") || strings.HasPrefix(l, "Vendor daemon status (on ") {
			continue
		} else {
			return nil, fmt.Errorf("line %d: unrecognized line %q", i+1, l)
		}
	}
	for _, f := range c.Features {
		if f.Used >= 0 && f.Used != f.Lines+f.Reserved {
			return nil, fmt.Errorf("%s: %d in use, but the user lines add up to %d and the reservations to %d", f.Name, f.Used, f.Lines, f.Reserved)
		}
	}
	return c, nil
}
