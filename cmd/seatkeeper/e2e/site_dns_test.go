//go:build linux

package e2e

import (
	"fmt"
	"net"
	"os"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"
)

// The addresses of a site's name servers. The silent one never responds.
const (
	workingNameServer = "10.9.0.254"
	silentNameServer  = "10.9.0.253"
)

// nameServer resolves node-N.example.com and api.node-N.example.com to the address of machine N.
type nameServer struct {
	silent   atomic.Bool
	answered sync.Map // the keys are "CLIENT-ADDRESS NAME"
}

var machineName = regexp.MustCompile(`^(?:api\.)?node-(\d)\.example\.com\.$`)

// useDNS replaces the site's /etc/hosts with a name server.
func (s *site) useDNS() *nameServer {
	s.sh("ip address add " + silentNameServer + "/16 dev lan; : >/etc/hosts; echo nameserver " + workingNameServer + " >/etc/resolv.conf")
	s.listenForQueries(silentNameServer)
	server := new(nameServer)
	go server.serve(s.listenForQueries(workingNameServer))
	return server
}

// listenForQueries opens the DNS port of an address in the site's network namespace.
func (s *site) listenForQueries(ip string) (socket *net.UDPConn) {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", s.pid))
	if err != nil {
		s.t.Fatal(err)
	}
	defer namespace.Close()
	var opening sync.WaitGroup
	opening.Go(func() {
		runtime.LockOSThread() // the thread exits with the goroutine, so nothing else runs in the namespace
		if err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err == nil {
			socket, err = net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(ip), Port: 53})
		}
	})
	opening.Wait()
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { socket.Close() })
	return socket
}

func (n *nameServer) serve(socket *net.UDPConn) {
	packet := make([]byte, 1500)
	for {
		size, from, err := socket.ReadFromUDP(packet)
		if err != nil {
			return
		}
		var query dnsmessage.Message
		if n.silent.Load() || query.Unpack(packet[:size]) != nil {
			continue
		}
		q := query.Questions[0]
		response := dnsmessage.Message{Header: dnsmessage.Header{ID: query.ID, Response: true, Authoritative: true}, Questions: query.Questions}
		switch machine := machineName.FindStringSubmatch(q.Name.String()); {
		case machine == nil:
			response.RCode = dnsmessage.RCodeNameError
		case q.Type == dnsmessage.TypeA:
			response.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
				Body: &dnsmessage.AResource{A: [4]byte{10, 9, 0, machine[1][0] - '0'}}}}
			n.answered.Store(from.IP.String()+" "+q.Name.String(), true)
		}
		if packed, err := response.Pack(); err == nil {
			_, _ = socket.WriteToUDP(packed, from)
		}
	}
}

func TestCommandsWorkIfTheFirstNameServerIsSilent(t *testing.T) {
	s := newSite(t)
	s.useDNS()
	s.install()
	s.waitUntilHealthy(3)
	s.makeLeader(1)
	text := strings.TrimSpace(s.sh("seatkeeper connection-string --new-token --address node-2.example.com 2>/dev/null"))
	s.sh(fmt.Sprintf(`printf 'nameserver %s\nnameserver %s\n' >/etc/resolv.conf
export SEATKEEPER_ADDR=https://node-2.example.com:7800`, silentNameServer, workingNameServer))

	for _, command := range []string{
		"scheduler prolog custom j1 ann cad=1 --features cad",
		"status",
		"status --timeout 30s",
		"connect " + text + " --file connection.txt",
		"lmutil lmstat -a",
		"run cad -- true",
	} {
		if _, err := s.try("seatkeeper " + command); err != nil {
			t.Error(err)
		}
	}
	out, _ := s.try("seatkeeper doctor")
	if !strings.Contains(out, "3 nodes") || regexp.MustCompile(`FAIL +(name|api|tls|reach)`).MatchString(out) {
		t.Errorf("doctor does not reach all nodes:\n%s", out)
	}
}

func TestFailoverAndForwardingWorkWithoutDNS(t *testing.T) {
	s := newSite(t)
	server := s.useDNS()
	// The API has other names than Raft, which the followers must look up although they do not use them yet.
	s.install("--host $node", "--host $node --host api.$node", `"$node:7800"`, `"api.$node:7800"`)
	s.waitUntilHealthy(3)
	s.makeLeader(1)
	server.answered.Clear()
	eventually(t, "the followers look up each other's names", func() error {
		for _, query := range []string{"10.9.0.2 api.node-3.example.com.", "10.9.0.3 api.node-2.example.com."} {
			if _, found := server.answered.Load(query); !found {
				return fmt.Errorf("no query %s", query)
			}
		}
		return nil
	})

	server.silent.Store(true)
	s.sh(onMachines(powerCut, 1))
	for _, machine := range []int{2, 3} { // one of them is a follower
		s.waitForOutput(fmt.Sprintf(`curl -sS --cacert pki/ca.pem --resolve node-%[1]d.example.com:7800:10.9.0.%[1]d https://node-%[1]d.example.com:7800/v1/checkout `+
			`-H "Authorization: Bearer $SEATKEEPER_TOKEN" -H 'X-Seatkeeper-Forward: 1' -d '{"feature":"cad","user":"bob","host":"ws%[1]d"}'`, machine), `"leases"`)
	}
}
