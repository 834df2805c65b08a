package server_test

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/server"
)

// With log.format set to json, each log entry of a server or an agent must be one JSON object on one line, even if a
// client's name contains line breaks or JSON.
func TestJSONLogsHaveOneObjectPerLine(t *testing.T) {
	hostile := "ann\n{\"@message\":\"forged\",\"msg\":\"forged\"}\x1b[2J"
	for who, log := range map[string]func(out *bytes.Buffer){
		"server": func(out *bytes.Buffer) {
			server.NewLogger(config.Log{Level: "info", Format: "json"}, out).Named("api").Warn("refused", "user", hostile, "tries", 3)
		},
		"agent": func(out *bytes.Buffer) {
			cli.AgentLogger("json", out, &slog.LevelVar{}).Warn("refused", "user", hostile, "tries", 3)
		},
	} {
		var out bytes.Buffer
		log(&out)
		var entry map[string]any
		if err := json.Unmarshal(out.Bytes(), &entry); err != nil || strings.Count(out.String(), "\n") != 1 || !strings.HasSuffix(out.String(), "}\n") {
			t.Errorf("%s: %v: %q", who, err, out.String())
			continue
		}
		message, level := entry["@message"], entry["@level"]
		if who == "agent" {
			message, level = entry["msg"], entry["level"]
		}
		if message != "refused" || !strings.EqualFold(level.(string), "warn") || entry["user"] != hostile || entry["tries"] != 3.0 {
			t.Errorf("%s: %v", who, entry)
		}
	}
}
