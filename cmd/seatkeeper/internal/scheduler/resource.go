package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seatrequest"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// resources maps the names that jobs request from the scheduler to the seats that they stand for. The items have no count.
type resources map[string]*pb.Item

// parseResources parses the values of --features.
func parseResources(definitions []string) (resources, error) {
	all := resources{}
	for _, text := range definitions {
		name, it, err := parseResource(text)
		if err != nil {
			return nil, cli.Usagef("invalid resource %.200q: %v; use [NAME=]FEATURE[:VARIANT=…][:VERSION=…][:VENDOR=…]", text, err)
		}
		for _, other := range all.names() {
			switch same := proto.Equal(all[other], it); {
			case other == name && !same:
				return nil, cli.Usagef("the resource %s is defined twice: give each definition its own name, as in NAME=%s", name, it.Feature)
			case other != name && same:
				return nil, cli.Usagef("the resources %s and %s stand for the same seats: remove one of them", other, name)
			}
		}
		all[name] = it
	}
	return all, nil
}

// parseResource parses [NAME=]SELECTOR. Without a name, the resource is named like its feature.
func parseResource(text string) (name string, it *pb.Item, err error) {
	if !strings.Contains(text, "=") { // the name of a feature can contain colons and digits
		return text, &pb.Item{Feature: text}, nil
	}
	name, selector := seatrequest.CutName(text)
	if strings.Contains(name, ":") {
		return "", nil, seatrequest.ErrUnknownTerm
	}
	it, err = seatrequest.ParseSelector(selector)
	if err != nil {
		return "", nil, err
	}
	if name == "" && it.Version != "" && strings.HasPrefix(text, it.Feature+":"+it.Version) { // jobs.sh would read this as the name
		return "", nil, fmt.Errorf("write :VERSION=%s instead of :%[1]s", it.Version)
	}
	return cmp.Or(name, it.Feature), it, nil
}

// checkPlainName explains a name such as "cad:2027.0", which is taken literally and therefore matches no request for cad.
func checkPlainName(name string) error {
	if feature, version := lease.SplitItem(name); version != "" {
		return fmt.Errorf("%s is read as the name of a feature; to book a version of %s, write %s:VERSION=%s", name, feature, feature, version)
	}
	return nil
}

func (r resources) names() []string { return slices.Sorted(maps.Keys(r)) }

// matching returns the resource that has the given name, or else those whose names differ from it only in case. Slurm
// stores the names of remote licenses in lower case.
func (r resources) matching(name string) []string {
	if r[name] != nil {
		return []string{name}
	}
	return slices.DeleteFunc(r.names(), func(other string) bool { return !strings.EqualFold(other, name) })
}

// item returns a request for seats of a resource.
func (r resources) item(name string, count int32) *pb.Item {
	it := proto.CloneOf(r[name])
	it.Count = count
	return it
}

// items returns a request for the seats that a job needs.
func (r resources) items(d demand) (items []*pb.Item) {
	for _, name := range slices.Sorted(maps.Keys(d)) {
		items = append(items, r.item(name, d[name]))
	}
	return items
}

// nameOf returns the resource for which seats were booked, or "". A feature's only resource gets all of its seats, because
// running jobs may have been booked before its definition changed.
func (r resources) nameOf(booked *pb.BookedItem) string {
	var names []string
	for name, it := range r {
		if it.Feature != booked.Feature {
			continue
		}
		if it.Version == booked.RequestedVersion && proto.Equal(it.Accept, booked.Accept) {
			return name
		}
		names = append(names, name)
	}
	if len(names) == 1 {
		return names[0]
	}
	return ""
}
