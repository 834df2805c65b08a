package status_test

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/status"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// markingCluster writes "asked" to the terminal when it receives a status request. This marks the time of the request in the
// terminal's output.
type markingCluster struct {
	pb.UnimplementedClusterServer
	terminal *os.File
}

func (c markingCluster) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	fmt.Fprintln(c.terminal, "asked")
	return &pb.StatusResponse{Leader: "node-1"}, nil
}

// openTerminal returns both ends of a pseudo-terminal.
func openTerminal(t *testing.T) (screen, terminal *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip("no pseudo-terminal: ", err)
	}
	t.Cleanup(func() { screen.Close() })
	if err := unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { terminal.Close() })
	if err := unix.IoctlSetWinsize(int(terminal.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 200}); err != nil {
		t.Fatal(err)
	}
	return screen, terminal
}

// Without a leader, a status request takes seconds. The previous status must stay on the screen until the response arrives.
func TestWatchStatusClearsTheScreenOnlyAfterTheResponseArrives(t *testing.T) {
	screen, terminal := openTerminal(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterClusterServer(server, markingCluster{terminal: terminal})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)

	a := &cli.App{Stdout: terminal, Stderr: terminal, Cfg: &config.Loaded{Config: config.Default()}}
	a.Cfg.Client.Addr = l.Addr().String()
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- status.WatchStatus(ctx, a, clitest.Timeout, false) }()
	var seen strings.Builder
	for in := bufio.NewScanner(screen); !strings.Contains(seen.String(), "leader node-1") && in.Scan(); {
		seen.WriteString(in.Text() + "\n")
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if !strings.HasPrefix(seen.String(), "asked") {
		t.Errorf("the screen was cleared before the cluster answered: %q", seen.String())
	}
}
