package child

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/windows"
)

// Run runs a command from exec.CommandContext. Cancellation also kills the command's subprocesses, which are in a job
// object with it. The command starts suspended, so that it cannot start a process before it is in the job.
func Run(cmd *exec.Cmd) error {
	job, err := newJob()
	if err != nil {
		return fmt.Errorf("cannot create a job object: %w", err)
	}
	defer windows.CloseHandle(job)

	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_SUSPENDED}
	cmd.Cancel = func() error {
		defer windows.TerminateJobObject(job, 1)
		return cmd.Process.Kill()
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	// This fails inside a job that forbids nested jobs. The command must still run there.
	_ = cmd.Process.WithHandle(func(process uintptr) { _ = windows.AssignProcessToJobObject(job, windows.Handle(process)) })
	threads := threadsOf([]Process{{PID: cmd.Process.Pid}}) // os/exec discards the thread's handle
	if len(threads) == 0 || callOnThread(resumeThread, threads[0].id) < 0 {
		return errors.Join(errors.New("cannot resume the new process"), cmd.Cancel(), cmd.Wait())
	}
	return cmd.Wait()
}

// Crashed reports whether a process has ended without choosing its exit code. Windows then uses the code of the exception,
// such as 0xC0000005. Programs choose small numbers, which may be negative, like the error codes of FlexNet.
func Crashed(state *os.ProcessState) bool {
	code := int32(state.ExitCode())
	return code < -0xFFFF || code > 0xFFFF
}
