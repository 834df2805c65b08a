package top

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Model is the state of the screen. The model refreshes its data on every timer tick.
type Model struct {
	ctx    context.Context
	source Source
	every  time.Duration

	width, height int
	frame         Frame
	seen          time.Time // when the latest data arrived; zero before the first refresh
	lastErr       string    // why the last refresh failed
	leaderless    time.Time // when a refresh first found no leader; zero if there is one
	note          string    // the result of the last revocation

	search     searchField
	searching  bool
	sort       int // an index into topColumns
	reversed   bool
	chosen     uint64 // the ID of the selected lease, so that the cursor stays on that lease when rows move
	cursor     int
	top        int            // the first visible row
	confirming *pb.LeaseEntry // the lease to revoke if the user confirms
	showHelp   bool
	refreshing bool
}

// These are the messages that the model receives in addition to key presses.
type (
	topTick      struct{}
	topRefreshed struct {
		frame  Frame
		search string
		err    error
	}
	topKilled struct {
		lease  *pb.LeaseEntry
		killed []*pb.LeaseEntry
		err    error
	}
)

func NewModel(ctx context.Context, source Source, every time.Duration) *Model {
	return &Model{ctx: ctx, source: source, every: every, width: 80, height: 24}
}

// Init implements tea.Model.
func (m *Model) Init() tea.Cmd { return m.refresh() }

// The refresh method queries the cluster in the background. Only one query runs at a time.
func (m *Model) refresh() tea.Cmd {
	if m.refreshing {
		return nil
	}
	m.refreshing = true
	search := m.search.value()
	return func() tea.Msg {
		frame, err := m.source.Look(m.ctx, search)
		return topRefreshed{frame, search, err}
	}
}

// Update implements tea.Model.
func (m *Model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
	case topTick:
		return m, m.refresh()
	case topRefreshed:
		return m, m.refreshed(msg)
	case topKilled:
		switch {
		case msg.err != nil:
			m.note = "failed to revoke the lease: " + cli.OneLine(msg.err.Error())
		case len(msg.killed) == 0:
			m.note = fmt.Sprintf("the %s lease of %s had already expired or been released", msg.lease.Feature, holderOf(msg.lease))
		case view.StaysLent(msg.killed[0]):
			m.note = fmt.Sprintf("revoked %s from %s; the seat %s", msg.lease.Feature, holderOf(msg.lease), view.InUseUntil(msg.killed[0]))
		default:
			m.note = fmt.Sprintf("revoked %s from %s", msg.lease.Feature, holderOf(msg.lease))
			if n := len(msg.killed); n > 1 {
				m.note += fmt.Sprintf(", %d sessions", n)
			}
			var linger uint32
			for _, l := range msg.killed {
				linger = max(linger, l.GetLingerMs())
			}
			if linger > 0 {
				m.note += fmt.Sprintf("; its license keeps it in use for another %s", cli.Millis(linger))
			}
		}
		return m, m.refresh()
	case tea.KeyPressMsg:
		return m.key(msg)
	}
	return m, nil
}

func (m *Model) refreshed(msg topRefreshed) tea.Cmd {
	m.refreshing = false
	if msg.err != nil {
		m.lastErr = cli.OneLine(msg.err.Error())
	} else {
		m.lastErr = ""
		m.frame = msg.frame
		m.seen = time.Now()
		switch {
		case !msg.frame.Stale:
			m.leaderless = time.Time{}
		case m.leaderless.IsZero():
			m.leaderless = m.seen
		}
		m.order()
	}
	if msg.search != m.search.value() {
		return m.refresh()
	}
	return tea.Tick(m.every, func(time.Time) tea.Msg { return topTick{} })
}

func (m *Model) key(key tea.KeyPressMsg) (tea.Model, tea.Cmd) {
	name := key.String()
	if name == "ctrl+c" {
		return m, tea.Quit
	}
	switch {
	case m.confirming != nil:
		return m, m.answer(name)
	case m.searching:
		return m, m.typed(key)
	case m.showHelp:
		m.showHelp = false
		return m, nil
	}
	m.note = ""
	switch name {
	case "q":
		return m, tea.Quit
	case "up", "k":
		m.Move(-1)
	case "down", "j":
		m.Move(1)
	case "pgup", "ctrl+b":
		m.Move(-m.rows())
	case "pgdown", "ctrl+f", "space":
		m.Move(m.rows())
	case "home", "g":
		m.Move(-len(m.frame.Leases))
	case "end", "G":
		m.Move(len(m.frame.Leases))
	case "?", "h", "f1":
		m.showHelp = true
	case "s":
		m.sortByNext()
	case "S":
		m.reversed = !m.reversed
		m.order()
	case "/":
		m.searching = true
	case "esc":
		m.search = searchField{}
		return m, m.refresh()
	case "K":
		if m.cursor >= len(m.frame.Leases) {
			break
		}
		if l := m.frame.Leases[m.cursor]; l.External != nil {
			m.note = cli.Printable(view.RemoveItThere(l))
		} else {
			m.confirming = l
		}
	}
	return m, nil
}

func (m *Model) sortByNext() {
	shown := m.columns()
	next := slices.IndexFunc(shown, func(i int) bool { return i > m.sort })
	m.sort = shown[max(0, next)]
	m.order()
}

// The typed method handles a key press in the search field. The list of leases is updated after each key press.
func (m *Model) typed(key tea.KeyPressMsg) tea.Cmd {
	switch key.String() {
	case "enter", "down", "up":
		m.searching = false
		return nil
	case "esc":
		m.searching = false
		m.search = searchField{}
		return m.refresh()
	}
	m.search.edit(key)
	return m.refresh()
}

// The answer method handles a key press at the confirmation prompt. Pressing y revokes the lease, and any other key
// cancels.
func (m *Model) answer(name string) tea.Cmd {
	l := m.confirming
	m.confirming = nil
	if name != "y" && name != "Y" {
		m.note = "canceled"
		return nil
	}
	m.note = "revoking…"
	return func() tea.Msg {
		ctx, cancel := context.WithTimeout(m.ctx, cli.CallTimeout)
		defer cancel()
		killed, err := m.source.Kill(ctx, l)
		return topKilled{l, killed, err}
	}
}

// Move moves the cursor by the given number of rows.
func (m *Model) Move(by int) {
	m.cursor = max(0, min(m.cursor+by, len(m.frame.Leases)-1))
	m.chosen = 0
	if m.cursor < len(m.frame.Leases) {
		m.chosen = m.frame.Leases[m.cursor].Id
	}
}

// The order method sorts the leases and keeps the cursor on the selected lease. If the selected lease is gone, the
// cursor stays near its old position.
func (m *Model) order() {
	column := topColumns[m.sort]
	slices.SortStableFunc(m.frame.Leases, func(x, y *pb.LeaseEntry) int {
		c := column.less(x, y)
		if m.reversed {
			c = -c
		}
		return cmp.Or(c, cmp.Compare(x.Handle, y.Handle))
	})
	if i := slices.IndexFunc(m.frame.Leases, func(l *pb.LeaseEntry) bool { return l.Id == m.chosen }); i >= 0 {
		m.cursor = i
	}
	m.Move(0)
}

// The sharing method returns a warning that names everyone who would lose a shared seat if the lease were revoked.
func (m *Model) sharing(l *pb.LeaseEntry) string {
	if l.Sharers == 0 {
		return ""
	}
	who := []string{holderOf(l)}
	for _, x := range m.frame.Leases {
		if x.Charge == l.Charge && !slices.Contains(who, holderOf(x)) {
			who = append(who, holderOf(x))
		}
	}
	return fmt.Sprintf(" %d sessions (%s) share it, and all will lose it.", l.Sharers+1, strings.Join(who, ", "))
}

func holderOf(l *pb.LeaseEntry) string {
	return cmp.Or(cli.Printable(l.User), "an unknown user") + " on " + cmp.Or(cli.Printable(l.Host), "an unknown host")
}
