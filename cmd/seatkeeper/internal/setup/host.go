package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/hint"
	"github.com/seatkeeper/seatkeeper/internal/private"
)

// A host holds the flags that describe the new node. The environment is not used, because the service would not have it.
type host struct {
	app *cli.App
	cmd *cobra.Command

	name, advertise, dataDir string
	hosts                    []string
	port, voters             int
	tieBreaker               bool

	chosenFile string // the config file that chooseFiles has selected instead of config.NodeFile
	waiting    string // why the node that was just enrolled will not become a voter by itself
	created    bool   // this run has made the host a node
}

func (h *host) addFlags(cmd *cobra.Command, advertiseDefault string) {
	h.cmd = cmd
	f := cmd.Flags()
	f.StringVar(&h.name, "name", "", "name of this node (default: the host name)")
	f.StringVar(&h.advertise, "advertise", "", "DNS name or IP address at which clients and other nodes reach this host (default: "+advertiseDefault+")")
	f.StringSliceVar(&h.hosts, "host", nil, "further DNS name or IP address for the certificate, such as that of a load balancer (repeatable or comma separated)")
	f.IntVar(&h.port, "port", config.APIPort, "port of the API; Raft and gossip use the next two ports")
	f.StringVar(&h.dataDir, "data-dir", defaultDataDir(), "directory for the node's data")
	f.BoolVar(&h.tieBreaker, "tie-breaker", false, "let this node vote, but not keep leadership; for a small or distant site")
}

func (h *host) configFile() string {
	path, _ := filepath.Abs(cmp.Or(h.app.ConfigFile, h.chosenFile, config.NodeFile)) // fails only without a working directory
	return path
}

func (h *host) beside(name string) string { return filepath.Join(filepath.Dir(h.configFile()), name) }
func (h *host) caFile() string            { return h.beside("ca.pem") }
func (h *host) caKeyFile() string         { return h.beside("ca-key.pem") }
func (h *host) adminFile() string         { return h.beside("admin.yaml") }

// settings returns the config of a node at the given address, without the settings that come from its cluster.
func (h *host) settings(address string) (*config.Config, error) {
	if net.ParseIP(address) == nil && (!config.IsDNSName(address) || strings.HasPrefix(address, "*")) {
		return nil, cli.Usagef("--advertise %.80q is neither a DNS name nor an IP address (omit any port)", address)
	}
	if h.port < 1 || h.port > 65533 {
		return nil, cli.Usagef("--port %d is out of range: use 1 to 65533", h.port)
	}
	bind := "0.0.0.0"
	if config.IsLoopback(address) {
		bind = address
	} else if strings.Contains(address, ":") {
		bind = "::"
	}
	endpoint := func(offset int) (string, string) {
		port := strconv.Itoa(h.port + offset)
		return net.JoinHostPort(bind, port), net.JoinHostPort(address, port)
	}
	c := new(config.Default())
	c.Name = cmp.Or(h.name, c.Name)
	c.BootstrapExpect = 0
	c.Voters = h.voters
	c.ACL.Required = true
	c.Raft.TieBreaker = h.tieBreaker
	c.DataDir, _ = filepath.Abs(h.dataDir)
	if err := h.checkSandbox(h.cmd.Context(), c.DataDir); err != nil {
		return nil, err
	}
	c.API.Bind, c.API.Advertise = endpoint(0)
	c.Raft.Bind, c.Raft.Advertise = endpoint(1)
	c.Gossip.Bind, c.Gossip.Advertise = endpoint(2)
	c.TLS.CA, c.TLS.CAKey = h.caFile(), h.caKeyFile()
	c.TLS.Hosts = slices.Compact(slices.Sorted(slices.Values(append(ownNames(h.cmd.Context()), h.hosts...))))
	return c, nil
}

// check verifies that a node can start with the settings, before anything is written.
func check(c *config.Config) error {
	if problems := c.Validate(); len(problems) > 0 {
		return cli.Usagef("%s", problems[0].Message)
	}
	for _, address := range []string{c.API.Bind, c.Raft.Bind, c.Gossip.Bind} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			return fmt.Errorf("cannot use the node's ports: %w: stop the program that uses the port, or choose others with --port", err)
		}
		l.Close()
	}
	return nil
}

func (h *host) makeDirs(c *config.Config) error {
	for _, dir := range []string{filepath.Dir(h.configFile()), c.DataDir} {
		err := h.makeDir(dir, dir == c.DataDir)
		if _, explained := errors.AsType[*cli.ExitError](err); explained {
			return err
		}
		if err == nil {
			err = probeDir(dir)
		}
		if err != nil {
			return cli.Exitf(cli.ExitNotAllowed, "cannot write to %s: %s: run the command as %s, or choose other locations with --config and --data-dir", dir, files.Message(err), hint.Administrator)
		}
	}
	return nil
}

// write replaces one of the node's files.
func (h *host) write(path string, data []byte) error {
	return private.Write(path, data, h.access(path))
}

// probeDir checks that this process can create files in a directory.
func probeDir(dir string) error {
	probe, err := os.CreateTemp(dir, ".probe")
	if err != nil {
		return err
	}
	return errors.Join(probe.Close(), atomicfile.Remove(probe.Name()))
}

// existing returns the config of a host that is already set up, or nil. It refuses flags that the config contradicts.
func (h *host) existing() (*config.Config, error) {
	if _, err := os.Lstat(h.configFile()); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	l, err := load(h.configFile())
	if err != nil {
		return nil, err
	}
	if l.TLS.CAKey == "" {
		return nil, fmt.Errorf("%s exists, and is not the config of a node that init or join has set up: move it away, or choose another file with --config", h.configFile())
	}
	address, port, _ := net.SplitHostPort(config.Advertised(l.API.Bind, l.API.Advertise))
	dataDir, _ := filepath.Abs(h.dataDir)
	for flag, same := range map[string]bool{
		"name": h.name == l.Name, "advertise": h.advertise == address, "port": strconv.Itoa(h.port) == port, "data-dir": dataDir == l.DataDir,
		"voters": h.voters == l.Voters, "tie-breaker": h.tieBreaker == l.Raft.TieBreaker,
		"host": !slices.ContainsFunc(h.hosts, func(name string) bool { return !slices.Contains(l.TLS.Hosts, name) }),
	} {
		if h.cmd.Flags().Changed(flag) && !same {
			return nil, cli.Usagef("this host is already set up with another value of --%s: edit %s instead, and restart the node", flag, h.configFile())
		}
	}
	return &l.Config, l.Check()
}

func load(file string) (*config.Loaded, error) {
	return config.Load(file, func(string) (string, bool) { return "", false }, nil)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func hasNodeData(dir string) bool { return exists(filepath.Join(dir, "node-id")) }

func errHasData(dir string) error {
	return fmt.Errorf("%s contains the data of a node: to bring that node back, see docs/operate/disaster-recovery.md#reinstall-a-node-whose-data-survived; otherwise move the data away, or choose another directory with --data-dir", dir)
}
