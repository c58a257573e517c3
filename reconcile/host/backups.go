package host

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/commands"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// maxErrorOutput is how much of a program's standard error is quoted when it fails.
const maxErrorOutput = 2 << 10

func (cr *commandRouter) newBackupRunner() *appdata.Runner {
	return &appdata.Runner{
		Node: cr.cfg.Node, SealingKey: cr.identity.Sealing, StateDir: cr.layout.State, CacheDir: cr.layout.statePath("restic-cache"),
		StagingDir: cr.layout.statePath(stagingDirectory), Machine: cr.data, Log: cr.log, BeforeSave: cr.written.exportFiles,
	}
}

// backupHandlers returns the handlers of the commands that back up and restore modules' data.
func (cr *commandRouter) backupHandlers() (handlers []commands.Handler) {
	for _, kind := range command.BackupKinds {
		handlers = append(handlers, commands.Handler{Kind: kind, Do: cr.backups.Handle})
	}
	return append(handlers, commands.Handler{Kind: command.ErasePoint, Do: cr.backups.HandleErase})
}

// dataMachine implements [appdata.Machine].
type dataMachine struct {
	*environment
	locks       *nodeLocks
	logKeeper   *logKeeper
	node        *nodeState
	runners     *runner.Set
	supervisor  *services.Supervisor
	volumeStore *volumeStore
	written     *writtenFiles
}

func (m *dataMachine) Path(declared string) string {
	var resources []schema.Resource
	if d := m.node.currentDeclaration(); d != nil {
		resources = d.Resources
	}
	return newPathResolver(m.layout, resources).resolvePath(declared)
}

func (m *dataMachine) PathsByModule() map[string][]string {
	d := m.node.currentDeclaration()
	if d == nil {
		return nil
	}
	paths, resolver := map[string][]string{}, newPathResolver(m.layout, d.Resources)
	for _, r := range d.Resources {
		module := schema.ModuleOf(r.ID)
		if r.Type == schema.TypeDirectory {
			paths[module] = append(paths[module], resolver.resolvePath(r.Path))
		}
		for _, mount := range r.Mounts {
			if mount.Source != "" {
				paths[module] = append(paths[module], resolver.resolvePath(mount.Source))
			}
		}
	}
	return paths
}

func (m *dataMachine) Volume(ctx context.Context, module, name string, create bool) (string, error) {
	if m.engine == nil {
		return "", command.Refuse(command.NotRunning, "node %s has no container engine", m.cfg.Node)
	}
	if create {
		if err := m.written.parking.keep(module, name); err != nil { // a restore keeps its paths
			return "", err
		}
		if _, err := m.volumeStore.ensureVolume(ctx, module, name); err != nil {
			return "", err
		}
	}
	_, v, err := m.volumeStore.findVolume(ctx, module, name)
	return v.Path, err
}

func (m *dataMachine) Exec(ctx context.Context, resource string, program []string, stdin io.Reader, stdout io.Writer) error {
	container, err := m.logKeeper.commandMachine().RunningContainer(ctx, resource)
	if err != nil {
		return err
	}
	var stderr headBuffer
	code, err := m.engine.Run(ctx, container.ID, program, stdin, stdout, &stderr)
	if err == nil && code != 0 {
		err = fmt.Errorf("%s in %s exited with code %d: %s", program[0], resource, code, strings.Join(strings.Fields(string(stderr)), " "))
	}
	return err
}

func (m *dataMachine) LockUnused(ctx context.Context, module string) (func(), error) {
	unlock, err := m.runners.Lock(ctx, module)
	if err != nil {
		return nil, err
	}
	if err := m.CheckNotRunning(ctx, module); err != nil {
		unlock()
		return nil, err
	}
	m.locks.directories.Lock() // another module may declare the same one
	return func() {
		m.locks.directories.Unlock()
		unlock()
	}, nil
}

func (m *dataMachine) CheckNotRunning(ctx context.Context, module string) error {
	for resource, status := range m.supervisor.Status() {
		if schema.ModuleOf(resource) == module && status.Pid != 0 {
			return fmt.Errorf("service %s is running", resource)
		}
	}
	if m.engine == nil {
		return nil
	}
	labels := m.ownerLabels()
	labels[engine.LabelModule] = module
	containers, err := m.engine.List(ctx, labels)
	if err != nil {
		return err
	}
	for _, c := range containers {
		if c.Running() {
			return fmt.Errorf("container %s is running", c.Resource())
		}
	}
	return nil
}

// headBuffer retains the first maxErrorOutput bytes that are written to it.
type headBuffer []byte

func (b *headBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), maxErrorOutput-len(*b))]...)
	return len(p), nil
}
