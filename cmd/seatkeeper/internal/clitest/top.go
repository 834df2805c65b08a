package clitest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"
	"github.com/charmbracelet/x/exp/teatest/v2"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/top"
)

// frameRecorder wraps the user interface of "seatkeeper top" and records the last screen that was drawn.
type frameRecorder struct {
	*top.Model
	mu     *sync.Mutex
	screen *string
}

func (w frameRecorder) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	_, cmd := w.Model.Update(msg)
	return w, cmd
}

func (w frameRecorder) View() tea.View {
	v := w.Model.View()
	w.mu.Lock()
	defer w.mu.Unlock()
	*w.screen = ansi.Strip(v.Content)
	return v
}

// Screen is "seatkeeper top" running in a virtual terminal.
type Screen struct {
	*teatest.TestModel
	t *testing.T
	w frameRecorder
}

// OpenTop starts "seatkeeper top" in a virtual terminal, reading its data from source.
func OpenTop(t *testing.T, source top.Source, options ...tea.ProgramOption) *Screen {
	t.Helper()
	w := frameRecorder{top.NewModel(t.Context(), source, 10*time.Millisecond), &sync.Mutex{}, new(string)}
	return &Screen{teatest.NewTestModel(t, w, teatest.WithInitialTermSize(110, 20), teatest.WithProgramOptions(options...)), t, w}
}

// Text returns the current contents of the screen without terminal escape codes.
func (s *Screen) Text() string {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	return *s.w.screen
}

// See waits until the screen shows all the given strings.
func (s *Screen) See(wants ...string) {
	s.t.Helper()
	s.Until("see "+strings.Join(wants, ", "), func(text string) error {
		for _, want := range wants {
			if !strings.Contains(text, want) {
				return fmt.Errorf("no %q on the screen:\n%s", want, text)
			}
		}
		return nil
	})
}

// Until waits until the check function accepts the text of the screen.
func (s *Screen) Until(what string, check func(text string) error) {
	s.t.Helper()
	if err := cli.WaitFor(s.t.Context(), what, Timeout, func(context.Context) error { return check(s.Text()) }); err != nil {
		s.t.Fatal(err)
	}
}

// Press sends a special key, such as tea.KeyEnter.
func (s *Screen) Press(code rune) { s.Send(tea.KeyPressMsg{Code: code}) }

// Row returns the index of the first line that contains text, or -1.
func (s *Screen) Row(text string) int {
	for i, line := range strings.Split(s.Text(), "\n") {
		if strings.Contains(line, text) {
			return i
		}
	}
	return -1
}
