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

// electedEnv is the environment variable that tells a host binary, across exec, that [Elect] selected it. The
// value includes the pid, so that child processes that inherit the variable ignore it.
const electedEnv = "MESH_HOST_ELECTED"

// maxStarts is how many times an upgraded host binary may start without sending a report. After that, the
// host falls back to the binary installed on the machine.
const maxStarts = 5

// Elect decides which version of the host binary should run. If it is the running binary, Elect returns its
// Program. Otherwise Elect execs the chosen binary, and returns only if that fails.
func Elect(state string) (Program, error) {
	if program, ok := electedProgramFromEnv(); ok {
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
	program, err := r.chooseBinary(self)
	if err != nil || program.Path == "" {
		return program, err
	}
	err = execBinary(program)
	// execBinary returns only on failure. There is no need to roll back to the previous binary here: the
	// upgrade watchdog, or the host when it next starts, does that.
	return Program{}, fmt.Errorf("execute host binary %s: %w", program.Path, err)
}

// chooseBinary returns the host binary to run, and saves the start attempt in the upgrade record.
func (r *Record) chooseBinary(self string) (Program, error) {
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
		return Program{}, nil // another process is already running the upgraded binary; this one will exit when it cannot lock the state directory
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

func electedProgramFromEnv() (Program, bool) {
	pid, text, _ := strings.Cut(os.Getenv(electedEnv), " ")
	if pid != fmt.Sprint(os.Getpid()) {
		return Program{}, false
	}
	var program Program
	err := json.Unmarshal([]byte(text), &program)
	return program, err == nil
}
