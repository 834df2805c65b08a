//go:build unix

package notify

import (
	"io"
	"net"
	"net/mail"
	"net/textproto"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// receiveMail serves one SMTP session, and returns its message.
func receiveMail(listener net.Listener) (message []byte) {
	conn, err := listener.Accept()
	if err != nil {
		return nil
	}
	defer conn.Close()
	session := textproto.NewConn(conn)
	for reply := "220 ready"; session.PrintfLine("%s", reply) == nil; reply = "250 ok" {
		line, err := session.ReadLine()
		if err != nil || line == "QUIT" {
			break
		}
		if line == "DATA" && session.PrintfLine("354 continue") == nil {
			message, _ = session.ReadDotBytes() // the test finds an incomplete message
		}
	}
	return message
}

func TestEmailExampleOfTheManualDeliversTheNotification(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	messages := make(chan []byte, 1)
	go func() { messages <- receiveMail(listener) }()
	example := manualExample(t, "(?s)## Send email.*?```yaml\n(.*?)```")
	if !strings.Contains(example, "smtp://mail.example.com ") {
		t.Fatal("the example names another mail server")
	}
	l, err := config.Load(writeFile(t, strings.ReplaceAll(example, "mail.example.com", listener.Addr().String())), os.LookupEnv, nil)
	if err != nil {
		t.Fatal(err)
	}
	n := Notice{Cluster: "prod", Kind: "backup", Severity: "warning", Advice: "repair it", Page: "docs/operate/backups.md", Text: hostile + "\n.\n" + strings.Repeat("long ", 300)}
	if err := Deliver(t.Context(), l.Notify, n); err != nil {
		t.Fatal(err)
	}
	m, err := mail.ReadMessage(strings.NewReader(string(<-messages)))
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(m.Body) // the reader is a string
	want := strings.Fields(n.Text + " (cluster prod). Severity: warning. What to do: repair it (see docs/operate/backups.md)")
	if subject := m.Header.Get("Subject"); subject != "Seatkeeper warning: backup (firing)" || !slices.Equal(strings.Fields(string(body)), want) {
		t.Errorf("subject %q, body %q", subject, body)
	}
}
