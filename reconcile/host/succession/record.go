package succession

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/services"
)

// Program identifies a host binary. The zero value is the binary installed on the machine.
type Program struct {
	Path    string `json:"path,omitempty"`
	Digest  string `json:"digest,omitempty"`  // digest of the archive that contained the binary
	Version string `json:"version,omitempty"` // Git commit that the binary was built from
}

// Trial describes a host upgrade in progress. It holds the new host binary and the declaration that requested
// the upgrade. The trial lasts until the new binary sends its first report.
type Trial struct {
	Program
	Epoch      int64 `json:"epoch"`
	Generation int64 `json:"generation"`
	// Process identifies the process that runs the new binary. It is zero until that binary is started.
	Process services.ProcessID `json:"process"`
}

// Failure is a failed host upgrade and its cause.
type Failure struct {
	Trial
	Cause string `json:"cause"`
}

// Record is a node's persistent upgrade state. Different host versions read and write it, so its fields must
// stay compatible.
type Record struct {
	Installed string   `json:"installed,omitempty"` // path of the originally installed mesh-host, which acts as the launcher for upgraded versions
	Current   Program  `json:"current"`
	Trial     *Trial   `json:"trial,omitempty"`
	Failed    *Failure `json:"failed,omitempty"`
	// Starts is how many times the current mesh-host binary has started since it last sent the controller a
	// report.
	Starts int `json:"starts,omitempty"`

	stateDir string
}

const (
	recordFile  = "program.json"
	programsDir = "programs" // has one subdirectory per binary
)

// Read loads the host's upgrade record from its state directory. If the file is missing or damaged, Read
// returns an empty record, which means that the originally installed mesh-host binary should run.
func Read(state string) Record {
	r := Record{}
	if err := files.ReadJSON(filepath.Join(state, recordFile), &r); err != nil {
		r = Record{}
	}
	r.stateDir = state
	return r
}

func (r *Record) save() error { return files.WriteJSON(filepath.Join(r.stateDir, recordFile), r) }

// versionTimeout is how long a binary may take to print its version.
const versionTimeout = 20 * time.Second

// Prepare stages an upgrade for the next start of mesh-host. It copies the new binary from t.Path into the
// state directory, and tests the copy by asking for its version. If that test fails, Prepare returns an error
// and leaves r unchanged.
func (r *Record) Prepare(ctx context.Context, t Trial) error {
	if t.Path != "" {
		path := filepath.Join(r.stateDir, programsDir, strings.TrimPrefix(t.Digest, "sha256:"), "mesh-host")
		if err := copyBinary(t.Path, path); err != nil {
			return fmt.Errorf("copy the new host binary: %w", err)
		}
		t.Path = path
		if _, err := Version(ctx, path); err != nil {
			return err
		}
	}
	r.Trial, r.Failed = &t, nil
	return r.save()
}

// Version runs a binary with --version and returns the version. It fails if the binary cannot run on this
// machine.
func Version(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	var out []byte
	err := files.RetryWhileTextBusy(func() (err error) {
		out, err = exec.CommandContext(ctx, path, "--version").CombinedOutput()
		return err
	})
	output := strings.TrimSpace(string(out))
	if err != nil {
		return "", fmt.Errorf("the new host binary does not run on this machine: %w: %.300s", err, output)
	}
	return output[strings.LastIndexByte(output, ' ')+1:], nil // the version is the last word of output such as "mesh-host version 1"
}

// PrepareRestart records that the host is about to restart the binary at installedPath. The watchdog
// supervises upgrades, so the restart is recorded as an upgrade from the current version to itself.
func (r *Record) PrepareRestart(installedPath string) error {
	r.Installed, r.Trial, r.Failed = installedPath, &Trial{Program: r.Current}, nil
	return r.save()
}

func copyBinary(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	return files.Write(to, text, 0o755, files.KeepOwner)
}

// Report records that the given mesh-host binary is healthy, which completes any upgrade to that binary.
// After an upgrade, the previous binary stays on disk and all older binaries are deleted.
func (r *Record) Report(healthy Program) error {
	nothingPending := r.Trial == nil && r.Starts == 0
	otherBinaryOnTrial := r.Trial != nil && r.Trial.Digest != healthy.Digest
	if nothingPending || otherBinaryOnTrial {
		return nil
	}
	previous := r.Current
	if r.Trial != nil {
		r.Current, r.Trial = r.Trial.Program, nil
	}
	r.Starts = 0
	return errors.Join(r.save(), r.removeOldBinaries(previous))
}

// removeOldBinaries removes all binaries except the current and the previous one.
func (r *Record) removeOldBinaries(previous Program) error {
	dirs, err := os.ReadDir(filepath.Join(r.stateDir, programsDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	problems := []error{err}
	for _, dir := range dirs {
		path := filepath.Join(r.stateDir, programsDir, dir.Name())
		if path != filepath.Dir(r.Current.Path) && path != filepath.Dir(previous.Path) {
			problems = append(problems, os.RemoveAll(path))
		}
	}
	return errors.Join(problems...)
}

// Withdraw cancels the mesh-host upgrade in progress. The watchdog process that monitors the upgrade then
// exits.
func (r *Record) Withdraw() error {
	if r.Trial == nil && r.Failed == nil {
		return nil
	}
	r.Trial, r.Failed = nil, nil
	return r.save()
}

// markUpgradeFailed records the upgrade in progress, if any, as failed.
func (r *Record) markUpgradeFailed(cause string) error {
	if r.Trial == nil {
		return nil
	}
	r.Failed, r.Trial = &Failure{Trial: *r.Trial, Cause: cause}, nil
	return r.save()
}
