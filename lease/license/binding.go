package license

import (
	"errors"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Binding is what a customer's requests ask a license to be bound to: one cluster, or up to MaxMachines machines.
type Binding struct {
	cluster  string
	machines []string
}

// Add reads one request. See ParseRequest for its forms and errors. A request for a machine can be any text that
// contains the machine's code, such as a program's error message.
func (b *Binding) Add(request []byte) error {
	text, err := requestText(request)
	if err != nil {
		return err
	}
	codes := machineCodesIn(text)
	if len(codes) == 0 || requestedKey().MatchString(text) {
		key, err := ParseRequest(request)
		if err != nil {
			return err
		}
		if b.cluster != "" && b.cluster != key {
			return failf(BadSyntax, "the requests are from two clusters: keep only the one that the license is for")
		}
		b.cluster = key
		// Next to a cluster's key, a word that only resembles a code is more likely a host name than a damaged code.
		codes = slices.DeleteFunc(codes, func(code string) bool { return len(code) != machineCodeLen })
	}
	for _, code := range codes {
		if !slices.Contains(b.machines, code) {
			b.machines = append(b.machines, code)
		}
		if len(b.machines) > MaxMachines {
			return failf(BadSyntax, "a license can name at most %d machines: sign another license for the others", MaxMachines)
		}
	}
	if b.cluster != "" && len(b.machines) > 0 {
		return failf(BadSyntax, "both a cluster and a machine are requested: keep only the one that the license is for")
	}
	return nil
}

// Sign binds a document and signs it. It returns the errors of the function Sign, or WrongCluster or WrongMachine if
// the document names a cluster or a machine that was not requested.
func (b *Binding) Sign(document []byte, signerKey string) ([]byte, error) {
	text, l, err := readDocument(document)
	if err != nil {
		return nil, err
	}
	lines, err := b.headerLines(&l)
	if err != nil {
		return nil, err
	}
	before, rest, _ := strings.Cut(text, "\ncluster:")
	_, after, _ := strings.Cut(rest, "\n")
	file, err := Sign([]byte(before+"\n"+strings.Join(lines, "\n")+"\n"+after), signerKey)
	clusterLine := strings.Count(before, "\n") + 2
	if e, ok := errors.AsType[*Error](err); ok && e.Line > clusterLine {
		e.Line -= len(lines) - 1 // the vendor's document lacks the added lines
	}
	return file, err
}

// headerLines returns the lines that replace the "cluster" line of a document.
func (b *Binding) headerLines(l *lease.License) ([]string, error) {
	for _, code := range l.Machines {
		if !slices.Contains(b.machines, code) {
			return nil, failf(WrongMachine, "the document is for %s, which is not in a request: remove that line from the document, or add the machine's code to the request", code)
		}
	}
	switch {
	case l.Cluster != "" && len(b.machines) > 0:
		return nil, failf(WrongCluster, "the document is for cluster %s, but the request is from a machine: write \"cluster: any\" in the document", l.Cluster)
	case l.Cluster != "" && l.Cluster != b.cluster:
		return nil, failf(WrongCluster, "the document is for cluster %s, but the request is from %s: write \"cluster: any\" in the document to use the cluster from the request",
			l.Cluster, b.cluster)
	case len(b.machines) == 0:
		return []string{"cluster: " + b.cluster}, nil
	}
	lines := []string{"cluster: " + anyCluster}
	for _, code := range b.machines {
		if err := checkMachineCode(code, l.Vendor); err != nil {
			return nil, failf(BadSyntax, "%v", err)
		}
		if !slices.Contains(l.Machines, code) {
			lines = append(lines, machineKey+": "+code)
		}
	}
	return lines, nil
}
