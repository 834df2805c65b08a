package cli

import (
	"io"
	"log/slog"

	"github.com/seatkeeper/seatkeeper/internal/connection"
)

// Logger returns the logger for a client command that runs as a service, such as "mirror" or "gate".
func Logger(a *App) *slog.Logger {
	log := AgentLogger(a.Cfg.Log.Format, a.Stderr, SlogLevel(a.Cfg.Log.Level))
	a.ReportDroppedLines(log.Error)
	return log
}

// AgentLogger returns a logger that writes to w. The format is "json" or plain text.
func AgentLogger(format string, w io.Writer, level slog.Leveler) *slog.Logger {
	w = redactingWriter{w}
	o := &slog.HandlerOptions{Level: level}
	if format == "json" {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

// redactingWriter hides the secrets in a log. Each write must be a whole record.
type redactingWriter struct{ to io.Writer }

func (w redactingWriter) Write(record []byte) (int, error) {
	if _, err := io.WriteString(w.to, connection.Redact(string(record))); err != nil {
		return 0, err
	}
	return len(record), nil
}

// SlogLevel converts the value of log.level.
func SlogLevel(name string) slog.Level {
	switch name {
	case "trace", "debug":
		return slog.LevelDebug
	case "warn":
		return slog.LevelWarn
	case "error":
		return slog.LevelError
	}
	return slog.LevelInfo
}
