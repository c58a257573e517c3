package lab

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
)

// Where an installation lies on its machine, and the context file of its operator.
const (
	installation = "/srv/mesh"
	operator     = installation + "/operator.json"
)

// installArgs are the words after mesh-genesis that raise a mesh on the machine.
func (m *Machine) installArgs() []string {
	return []string{
		"install", "--dir", installation, "--foundation", "processes", "--node", m.Name, "--address", m.Address,
		"--source", "/usr/src/mesh", "--programs", programsOnMachine, "--offline",
	}
}

// RaiseMesh installs a mesh on m1, or goes on with it, and has every other machine join. Flags are
// added to mesh-genesis install, and outdo the lab's own.
func (l *Lab) RaiseMesh(ctx context.Context, flags ...string) error {
	first := l.numbered(1)
	if err := l.say(first.Command(ctx, "mesh-genesis", append(first.installArgs(), flags...)...)); err != nil {
		return fmt.Errorf("raise a mesh on %s: %w", first.Name, err)
	}
	for _, m := range l.Machines() {
		if m.Name == first.Name || m.Name == gitName || exists(m.Path("/var/lib/mesh/host/config.json")) {
			continue
		}
		if err := m.Join(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Join has the machine join the mesh on m1 under its own name, by the line that an invitation prints.
func (m *Machine) Join(ctx context.Context) error {
	invite := m.lab.numbered(1).Command(ctx, "mesh", "node", "invite", m.Name)
	var said bytes.Buffer
	invite.Stderr = &said
	line, err := invite.Output()
	if err != nil {
		return fmt.Errorf("invite %s: %w: %s", m.Name, err, &said)
	}
	if err := m.lab.say(m.Command(ctx, "sh", "-c", string(line))); err != nil {
		return fmt.Errorf("join %s: %w", m.Name, err)
	}
	return nil
}

// say runs a command whose output is for whoever watches, and quotes it when the command fails.
func (l *Lab) say(cmd *exec.Cmd) error {
	var said, problem bytes.Buffer // two, since each is written by a goroutine of its own
	cmd.Stdout, cmd.Stderr = io.MultiWriter(l.Out, &said), &problem
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w\n%s%s", err, &said, &problem)
	}
	return nil
}
