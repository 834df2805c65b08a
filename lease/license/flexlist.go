package license

import (
	"fmt"
	"slices"
	"strings"
)

// ListedLine is a FEATURE, INCREMENT or UPGRADE line of a FlexNet license file. The fields hold the original text from
// the file.
type ListedLine struct {
	Keyword, Feature, Vendor, Version, Expiry, Count string
	// Line is the number of the first physical line. Problem describes a syntax error, or is empty.
	Line    int
	Problem string
}

// ListFlexNet lists the lines of a FlexNet license file that grant seats. It checks only that the required
// fields are present.
func ListFlexNet(data []byte) (list []ListedLine) {
	lines, _ := flexLines(data)
	for _, l := range lines {
		x := ListedLine{Keyword: strings.ToUpper(l.words[0].text), Line: l.line}
		fields := 5
		switch x.Keyword {
		case "FEATURE", "INCREMENT":
		case "UPGRADE": // name vendor from_version version expiry count
			fields = 6
		default:
			continue
		}
		if len(l.words) <= fields {
			x.Problem = fmt.Sprintf("%s has only %d of its %d required fields", x.Keyword, len(l.words)-1, fields)
			list = append(list, x)
			continue
		}
		w := make([]string, len(l.words))
		for i := range l.words {
			w[i] = printable(l.words[i].text)
		}
		x.Feature = w[1]
		x.Vendor = w[2]
		x.Version = w[fields-2]
		x.Expiry = w[fields-1]
		x.Count = w[fields]
		list = append(list, x)
	}
	return list
}

// isFlexNet reports whether the text contains FlexNet lines that grant seats.
func isFlexNet(text string) bool {
	return slices.ContainsFunc(ListFlexNet([]byte(text)), func(l ListedLine) bool { return l.Problem == "" })
}

// ListedServer is a SERVER line of a FlexNet license file. Port is empty if the line has no port.
type ListedServer struct{ Host, Port string }

// ListFlexNetServers lists the servers that a FlexNet license file names.
func ListFlexNetServers(data []byte) (list []ListedServer) {
	lines, _ := flexLines(data)
	for _, l := range lines {
		if len(l.words) < 3 || !strings.EqualFold(l.words[0].text, "SERVER") {
			continue
		}
		x := ListedServer{Host: l.words[1].text}
		if strings.EqualFold(x.Host, "this_host") { // FlexNet's placeholder for the local machine
			x.Host = "localhost"
		}
		if len(l.words) > 3 && isDigits(l.words[3].text) {
			x.Port = l.words[3].text
		}
		list = append(list, x)
	}
	return list
}
