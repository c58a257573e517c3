package lab

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
)

// Paths of the installation and of the operator's context file on a machine.
const (
	installation = "/srv/mesh"
	operator     = installation + "/operator.json"
)

// installArgs returns the mesh-genesis arguments that install a mesh on the machine.
func (m *Machine) installArgs() []string {
	return append([]string{
		"install", "--dir", installation, "--foundation", "processes", "--node", m.Name, "--address", m.LocalAddress(),
		"--source", "/usr/src/mesh", "--programs", programsOnMachine, "--offline",
	}, m.publicAddressFlag()...)
}

// InstallMesh installs a mesh on the first machine, or resumes the installation, and joins the other
// machines. flags are appended to mesh-genesis install and override the lab's defaults.
func (l *Lab) InstallMesh(ctx context.Context, flags ...string) error {
	first := l.machineByNumber(1)
	if err := l.runLogged(first.Command(ctx, "mesh-genesis", append(first.installArgs(), flags...)...)); err != nil {
		return fmt.Errorf("install a mesh on machine %s: %w", first.Name, err)
	}
	for _, m := range l.Machines() {
		if m.Name == first.Name || m.Name == gitName || files.Exists(m.Path("/var/lib/mesh/host/config.json")) {
			continue
		}
		if err := m.Join(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Join adds the machine to the mesh installed on machine m1, by running the command that `mesh node invite`
// prints.
func (m *Machine) Join(ctx context.Context) error {
	invite := m.lab.machineByNumber(1).Command(ctx, "mesh", "node", "invite", m.Name)
	var stderr bytes.Buffer
	invite.Stderr = &stderr
	line, err := invite.Output()
	if err != nil {
		return fmt.Errorf("invite node %s: %w: %s", m.Name, err, &stderr)
	}
	join := strings.Join(append([]string{strings.TrimSpace(string(line))}, m.publicAddressFlag()...), " ")
	if err := m.lab.runLogged(m.Command(ctx, "sh", "-c", join)); err != nil {
		return fmt.Errorf("join node %s to the mesh: %w", m.Name, err)
	}
	return nil
}

// runLogged runs cmd and copies its standard output to Out. On failure, the error includes all output.
func (l *Lab) runLogged(cmd *exec.Cmd) error {
	var stdout, stderr bytes.Buffer // two buffers, because exec writes the streams from different goroutines
	cmd.Stdout, cmd.Stderr = io.MultiWriter(l.Out, &stdout), &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w\n%s%s", err, &stdout, &stderr)
	}
	return nil
}
