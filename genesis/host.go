package genesis

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// Epoch and generation of the foundation-only declaration. The epoch precedes the controller's first, so
// every declaration from the controller supersedes it.
const (
	foundationEpoch      = 0
	foundationGeneration = 1
)

func (in *Installer) hostLayout() host.Layout { return host.NewLayout(in.layout().nodeRoot()) }

// startHost configures this machine's host and starts it if needed. It reports whether the host has already
// received a declaration.
func (in *Installer) startHost(ctx context.Context) (hasDeclaration bool, err error) {
	layout := in.hostLayout()
	if _, err := host.LoadIdentity(layout); err != nil {
		return false, fmt.Errorf("load node identity: %w", err)
	}
	if err := in.configureHost(); err != nil {
		return false, fmt.Errorf("configure host: %w", err)
	}
	report, err := hostReport(ctx, layout)
	if errors.Is(err, host.ErrNotRunning) {
		if err := in.runProgram(ctx, "mesh-host", "run", "--root", in.layout().nodeRoot(), "--detach"); err != nil {
			return false, err
		}
		report, err = hostReport(ctx, layout)
	}
	if err != nil {
		return false, fmt.Errorf("get host status: %w", err)
	}
	return report.Seen >= foundationGeneration, nil
}

func hostReport(ctx context.Context, layout host.Layout) (schema.Report, error) {
	var report schema.Report
	err := host.CallControlSocket(ctx, layout, http.MethodGet, "/status", nil, &report)
	return report, err
}

// withHostProblems appends the resource problems that the host reports to err.
func (in *Installer) withHostProblems(err error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	report, statusErr := hostReport(ctx, in.hostLayout())
	if statusErr != nil {
		return fmt.Errorf("%w; the host is not responding either: %w", err, statusErr)
	}
	problems := []error{err}
	for _, resource := range report.Resources {
		if resource.Message != "" {
			problems = append(problems, fmt.Errorf("%s is %s: %s", resource.ID, resource.Phase, resource.Message))
		}
	}
	return errors.Join(problems...)
}

func (in *Installer) configureHost() error {
	fingerprint, err := in.fingerprint(brokerServer)
	if err != nil {
		return err
	}
	public, _ := in.keys.declaration.Public().(ed25519.PublicKey)
	return host.SaveConfig(in.hostLayout().ConfigFile(), host.Config{
		Mesh: in.Mesh, Node: in.Node, Address: in.Address, DeclarationKey: public, Engine: in.Engine, ProxyPort: in.ports.Proxy,
		Broker: &schema.Credential{URL: in.brokerURL(bus.NodeName(in.Node), in.keys.node), Fingerprint: fingerprint},
	})
}

// applyFoundation numbers, signs and applies the foundation-only declaration.
func (in *Installer) applyFoundation(ctx context.Context, declaration schema.Declaration) (err error) {
	declaration.Epoch, declaration.Generation = foundationEpoch, foundationGeneration
	if declaration.Hash, err = schema.HashDeclaration(declaration); err != nil {
		return err
	}
	if err := pki.SignDeclaration(in.keys.declaration, &declaration); err != nil {
		return err
	}
	return in.applyDeclaration(ctx, "foundation.json", declaration)
}

// applyDeclaration writes a signed declaration to the named file and has the host apply it.
func (in *Installer) applyDeclaration(ctx context.Context, name string, declaration schema.Declaration) error {
	file := in.layout().path("genesis", name)
	if err := writeJSON(file, declaration); err != nil {
		return err
	}
	return in.runProgram(ctx, "mesh-host", "apply", "--root", in.layout().nodeRoot(), "--file", file)
}

// runProgram runs an installed Mesh program. On failure, the error includes the end of its output.
func (in *Installer) runProgram(ctx context.Context, program string, args ...string) error {
	command := exec.CommandContext(ctx, in.layout().programFile(program), args...)
	command.WaitDelay = 5 * time.Second
	command.Env = in.environment
	out, err := os.CreateTemp("", "mesh-genesis-")
	if err != nil {
		return err
	}
	defer os.Remove(out.Name())
	defer out.Close()
	// Use a file, because a detached child process would keep a pipe open.
	command.Stdout, command.Stderr = out, out
	if err := command.Run(); err != nil {
		text, _ := os.ReadFile(out.Name())
		return fmt.Errorf("%s %s: %w: %s", program, args[0], err, outputTail(text))
	}
	return nil
}

func outputTail(text []byte) string {
	const maxBytes = 2000
	if len(text) > maxBytes {
		text = text[len(text)-maxBytes:]
	}
	return string(text)
}
