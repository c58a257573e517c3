package succession

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/mesh-control/mesh/reconcile/host/services"
)

// electedEnv names an environment variable that tells a host binary that [Elect] has already chosen it, so it
// need not choose again. The value includes the pid, so child processes that inherit the variable know to
// ignore it.
const electedEnv = "MESH_HOST_ELECTED"

// maxStarts limits crash loops after an upgrade. If the upgraded mesh-host binary starts this many times
// without reporting to the controller, the originally installed binary runs instead.
const maxStarts = 5

// Elect chooses which mesh-host binary should run. If the chosen binary is the current one, Elect returns its
// Program. Otherwise Elect replaces this process with the chosen binary, and returns only if the exec fails.
func Elect(state string) (Program, error) {
	if program, ok := selectedHostBinaryFromEnv(); ok {
		return program, nil
	}
	self, err := os.Executable()
	if err != nil {
		return Program{}, err
	}
	r := Read(state)
	if r.Trial == nil && r.Current.Path == "" {
		return Program{}, nil
	}
	program, err := r.chooseHostBinary(self)
	if err != nil || program.Path == "" {
		return program, err
	}
	err = execBinary(program)
	// execBinary returns only on failure. Rolling back to the previous binary is left to the upgrade watchdog
	// or to the next start of mesh-host.
	return Program{}, fmt.Errorf("execute host binary %s: %w", program.Path, err)
}

// chooseHostBinary returns the mesh-host binary to run. It also records the start attempt, so that an upgrade
// can be rolled back if the new binary fails to start.
func (r *Record) chooseHostBinary(self string) (Program, error) {
	r.Installed = self
	process, err := services.Identify(os.Getpid())
	if err != nil {
		return Program{}, err
	}
	switch {
	case r.Trial != nil && r.Trial.Process.Pid == 0:
		r.Trial.Process = process
		return r.Trial.Program, r.save()
	case r.Trial != nil && r.Trial.Process.Alive() && r.Trial.Process != process:
		return Program{}, nil // another process is running the new version; this process will fail to lock the state directory and exit
	case r.Trial != nil:
		if err := r.markUpgradeFailed("it exited before sending its first report"); err != nil {
			return Program{}, err
		}
	}
	if r.Current.Path == "" {
		return Program{}, nil
	}
	if r.Starts++; r.Starts > maxStarts {
		return Program{}, fmt.Errorf("host binary %s started %d times without sending a report; falling back to the installed binary", r.Current.Path, maxStarts)
	}
	return r.Current, r.save()
}

func execBinary(program Program) error {
	text, err := json.Marshal(program)
	if err != nil {
		return err
	}
	environment := slices.DeleteFunc(os.Environ(), func(pair string) bool { return strings.HasPrefix(pair, electedEnv+"=") })
	environment = append(environment, fmt.Sprintf("%s=%d %s", electedEnv, os.Getpid(), text))
	//nolint:gosec // the path is from the host's own record, and the arguments are its own
	return syscall.Exec(program.Path, append([]string{program.Path}, os.Args[1:]...), environment)
}

func selectedHostBinaryFromEnv() (Program, bool) {
	pid, text, _ := strings.Cut(os.Getenv(electedEnv), " ")
	if pid != fmt.Sprint(os.Getpid()) {
		return Program{}, false
	}
	var program Program
	err := json.Unmarshal([]byte(text), &program)
	return program, err == nil
}
