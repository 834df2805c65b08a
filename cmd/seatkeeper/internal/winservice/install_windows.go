package winservice

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
)

// restartDelay is how long the service manager waits before it restarts a service that has failed.
const restartDelay = 5 * time.Second

// upgradingSuffix names an empty file beside the program, which exists while the service may still run a replaced program.
const upgradingSuffix = ".upgrading"

// Install registers the service with a copy of this program, and starts it. A running service is restarted only if
// restart is true or its program differs. An existing registration keeps the changes that an administrator has made.
func (s Service) Install(ctx context.Context, a *cli.App, restart bool) error {
	manager, err := mgr.Connect()
	if err != nil {
		return fmt.Errorf("cannot connect to the service manager: %w", err)
	}
	defer manager.Disconnect()
	service, err := s.register(manager)
	if err != nil {
		return fmt.Errorf("cannot register the service %s: %w", s.Name, err)
	}
	defer service.Close()

	replaced, err := copyProgram(s.Program())
	if err != nil {
		return fmt.Errorf("cannot install %s: %w", s.Program(), err)
	}
	if replaced {
		fmt.Fprintf(a.Stderr, "Replaced %s with version %s.\n", s.Program(), cli.BuildVersion())
	}
	if replaced || restart {
		if err := stop(ctx, service); err != nil {
			return fmt.Errorf("cannot stop the service %s (%w): restart it yourself", s.Name, err)
		}
	}
	_ = os.Remove(s.Program() + upgradingSuffix) // at worst, the next installation restarts the service again
	s.removeOldPrograms()

	if err := service.Start(); err != nil && !errors.Is(err, windows.ERROR_SERVICE_ALREADY_RUNNING) {
		return fmt.Errorf("the service %s did not start (%w): see docs/deploy/windows.md#troubleshooting, fix the cause and run this command again", s.Name, err)
	}
	return nil
}

func (s Service) register(manager *mgr.Mgr) (*mgr.Service, error) {
	service, err := manager.OpenService(s.Name)
	if errors.Is(err, windows.ERROR_SERVICE_DOES_NOT_EXIST) {
		settings := mgr.Config{DisplayName: s.DisplayName, StartType: mgr.StartAutomatic, ErrorControl: mgr.ErrorNormal, ServiceStartName: s.Account()}
		service, err = manager.CreateService(s.Name, s.Program(), settings, slices.Concat([]string{serviceFlag, s.Name}, s.Args)...)
	}
	if err != nil {
		return nil, err
	}

	if actions, _ := service.RecoveryActions(); len(actions) > 0 { // an administrator may have chosen them
		return service, nil
	}

	// The service manager repeats the last action without limit. It takes none if the service reports that it has stopped.
	actions := []mgr.RecoveryAction{{Type: mgr.ServiceRestart, Delay: restartDelay}}
	if err := service.SetRecoveryActions(actions, windows.INFINITE); err != nil {
		return nil, errors.Join(err, service.Close())
	}
	return service, nil
}

// copyProgram installs this program at path. It reports whether it has replaced a different one, or an interrupted
// installation has.
func copyProgram(path string) (replaced bool, err error) {
	self, err := os.Executable()
	if err != nil {
		return false, err
	}
	program, err := os.ReadFile(self)
	if err != nil {
		return false, err
	}

	_, err = os.Stat(path + upgradingSuffix)
	interrupted := err == nil
	installed, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) || bytes.Equal(installed, program) {
		return interrupted, err
	}
	replaced = err == nil

	next := path + ".new"
	if err := errors.Join(os.MkdirAll(filepath.Dir(next), 0o755), atomicfile.Write(next, program, atomicfile.SingleWriter)); err != nil {
		return false, err
	}
	if replaced { // Windows can rename a running program, but cannot overwrite it
		if err := os.WriteFile(path+upgradingSuffix, nil, 0o644); err != nil {
			return false, err
		}
		aside := fmt.Sprintf("%s.%d.old", path, time.Now().UnixNano())
		if err := atomicfile.Rename(path, aside); err != nil {
			return false, err
		}
	}
	return replaced || interrupted, atomicfile.Rename(next, path)
}

// removeOldPrograms leaves a program that is still running to a later installation.
func (s Service) removeOldPrograms() {
	dir := filepath.Dir(s.Program())
	old, _ := fs.Glob(os.DirFS(dir), s.Name+".exe.*.old") // the pattern is valid
	for _, name := range old {
		_ = os.Remove(filepath.Join(dir, name))
	}
}

// stop asks again and again, because a service that is still starting refuses the request.
func stop(ctx context.Context, service *mgr.Service) error {
	return cli.WaitFor(ctx, "it to stop", stopTimeout, func(context.Context) error {
		status, err := service.Query()
		if err != nil || status.State == svc.Stopped {
			return err
		}
		if status.State == svc.Running {
			_, _ = service.Control(svc.Stop) // the next query shows the result
		}
		return errors.New("it is still running")
	})
}

// Registered reports whether the service manager knows the service.
func (s Service) Registered() bool {
	_, err := s.query()
	return !errors.Is(err, windows.ERROR_SERVICE_DOES_NOT_EXIST)
}

// Stopped reports whether the service is known not to be running.
func (s Service) Stopped() bool {
	status, err := s.query()
	return err == nil && status.State == svc.Stopped
}

func (s Service) query() (svc.Status, error) {
	manager, err := mgr.Connect()
	if err != nil {
		return svc.Status{}, err
	}
	defer manager.Disconnect()
	service, err := manager.OpenService(s.Name)
	if err != nil {
		return svc.Status{}, err
	}
	defer service.Close()

	return service.Query()
}
