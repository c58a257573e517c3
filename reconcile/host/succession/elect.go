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

// electedEnv is an environment variable that [Elect] sets when it execs the host binary it has chosen, so
// that the new binary does not repeat the choice. The value includes the pid, which lets child processes
// ignore an inherited value.
const electedEnv = "MESH_HOST_ELECTED"

// maxStarts limits crash loops after an upgrade. If the upgraded mesh-host binary starts this many times
// without reporting to the controller, the originally installed binary runs instead.
const maxStarts = 5

// Elect decides which version of the host binary should run. If it is the running binary, Elect returns its
// Program. Otherwise Elect execs the chosen binary, and returns only if that fails.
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
	// execBinary returns only on failure. There is no need to roll back to the previous binary here: the
	// upgrade watchdog, or the host when it next starts, does that.
	return Program{}, fmt.Errorf("execute host binary %s: %w", program.Path, err)
}

// chooseHostBinary returns the mesh-host binary to run. It records the attempt to start it, so that a binary
// that fails to start can be rolled back.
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
