package child

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/windows"
)

// percentVariable holds a percent sign. cmd.exe has no escape for that sign on its command line, but it does not expand the
// value of a variable again.
const percentVariable = "SEATKEEPER_PERCENT"

// quoteForBatchFile keeps cmd.exe from interpreting the arguments of a batch file. Windows would otherwise pass them to
// cmd.exe with the quoting for programs, so that a file name with "&" could start another command.
func quoteForBatchFile(cmd *exec.Cmd) error {
	extension := strings.ToLower(filepath.Ext(strings.TrimRight(cmd.Path, ". ")))
	if extension != ".bat" && extension != ".cmd" {
		return nil
	}
	words := []string{batchWord(filepath.Clean(cmd.Path))}
	for _, arg := range cmd.Args[1:] {
		if strings.ContainsAny(arg, "\r\n") {
			return errors.New("an argument of a batch file cannot contain a line break")
		}
		words = append(words, batchWord(arg))
	}
	system, err := windows.GetSystemDirectory()
	if err != nil {
		return err
	}
	cmd.Path = filepath.Join(system, "cmd.exe")
	cmd.Env = append(cmd.Environ(), percentVariable+"=%")
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.CmdLine = `cmd.exe /d /v:off /s /c "` + strings.Join(words, " ") + `"`
	return nil
}

// batchWord quotes a word for cmd.exe, and for a program to which the batch file passes it on.
func batchWord(word string) string {
	if word != "" && !strings.ContainsAny(word, " \t\v\f\u00a0,;=&|<>^()%!\"") {
		return word
	}
	var quoted strings.Builder
	for part := range strings.SplitSeq(word, `"`) {
		// Programs halve the backslashes before a quotation mark. Two adjacent parts leave a doubled mark between them.
		backslashes := part[len(strings.TrimRight(part, `\`)):]
		quoted.WriteString(`"` + strings.ReplaceAll(part, "%", "%"+percentVariable+"%") + backslashes + `"`)
	}
	return quoted.String()
}
