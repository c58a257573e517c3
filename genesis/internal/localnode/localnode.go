// Package localnode starts the first node's host and applies declarations to it without a controller.
package localnode

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/output"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// Host controls the installation's mesh-host process.
type Host struct {
	Layout layout.Layout
	Env    []string // environment of the process; nil inherits the installer's
}

// The installer writes the node's first declaration, which runs only the database, broker and registry. Its
// epoch is lower than any that the controller uses, so every declaration from the controller supersedes it.
const (
	foundationEpoch      = 0
	foundationGeneration = 1
)

// Start configures this machine's host and starts it if needed. It reports whether the host has already
// received a declaration.
func (h Host) Start(ctx context.Context, config host.Config) (hasDeclaration bool, err error) {
	hostLayout := h.Layout.Host()
	if _, err := host.LoadIdentity(hostLayout); err != nil {
		return false, fmt.Errorf("load node identity: %w", err)
	}
	if err := host.SaveConfig(hostLayout.ConfigFile(), config); err != nil {
		return false, fmt.Errorf("write mesh-host configuration: %w", err)
	}
	report, err := Report(ctx, hostLayout)
	if errors.Is(err, host.ErrNotRunning) {
		if err := h.runProgram(ctx, "mesh-host", "run", "--root", h.Layout.NodeRoot(), "--detach"); err != nil {
			return false, err
		}
		report, err = Report(ctx, hostLayout)
	}
	if err != nil {
		return false, fmt.Errorf("get status from mesh-host: %w", err)
	}
	return report.Seen >= foundationGeneration, nil
}

// Report returns a running host's status.
func Report(ctx context.Context, hostLayout host.Layout) (schema.Report, error) {
	var report schema.Report
	err := host.CallControlSocket(ctx, hostLayout, http.MethodGet, "/status", nil, &report)
	return report, err
}

// WithProblems returns err joined with an error for each resource that the host reports a problem with.
func (h Host) WithProblems(err error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	report, statusErr := Report(ctx, h.Layout.Host())
	if statusErr != nil {
		return fmt.Errorf("%w; the host is not responding either: %w", err, statusErr)
	}
	problems := []error{err}
	faults := report.Faults()
	for _, resource := range report.Resources {
		if resource.Message != "" {
			message := schema.JoinOutput(resource.Message, faults[resource.ID].Output)
			problems = append(problems, fmt.Errorf("resource %s is %s: %s", resource.ID, resource.Phase, message))
		}
	}
	return errors.Join(problems...)
}

// ApplyFoundation signs and applies the installer's own declaration, which runs the foundation (PostgreSQL,
// the broker and the registry). It first gives the declaration a fixed epoch and generation.
func (h Host) ApplyFoundation(ctx context.Context, key ed25519.PrivateKey, declaration schema.Declaration) (err error) {
	declaration.Epoch, declaration.Generation = foundationEpoch, foundationGeneration
	if declaration.Hash, err = schema.HashDeclaration(declaration); err != nil {
		return err
	}
	if err := pki.SignDeclaration(key, &declaration); err != nil {
		return err
	}
	return h.Apply(ctx, "foundation.json", declaration)
}

// Apply writes a signed declaration to the named file and has the host apply it.
func (h Host) Apply(ctx context.Context, name string, declaration schema.Declaration) error {
	file := h.Layout.Path("genesis", name)
	if err := fsutil.WriteJSON(file, declaration); err != nil {
		return err
	}
	return h.runProgram(ctx, "mesh-host", "apply", "--root", h.Layout.NodeRoot(), "--file", file)
}

// runProgram runs an installed Mesh program. On failure, the error includes the end of its output.
func (h Host) runProgram(ctx context.Context, program string, args ...string) error {
	command := exec.CommandContext(ctx, h.Layout.ProgramFile(program), args...)
	command.WaitDelay = 5 * time.Second
	command.Env = h.Env
	out, err := os.CreateTemp("", "mesh-genesis-")
	if err != nil {
		return err
	}
	defer os.Remove(out.Name())
	defer out.Close()
	// Capture the output in a file. With a pipe, waiting for the command would block for as long as a
	// detached child process holds the pipe open.
	command.Stdout, command.Stderr = out, out
	if err := command.Run(); err != nil {
		text, _ := os.ReadFile(out.Name())
		return fmt.Errorf("run \"%s %s\": %w: %s", program, args[0], err, output.Tail(text))
	}
	return nil
}
