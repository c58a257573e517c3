package upgrade

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/serverupgrade"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Mesh builds and deploys the modules of a running mesh. It implements [serverupgrade.Mesh].
type Mesh struct {
	in       *installation.Installation
	upgrader *Upgrader
	client   api.Caller
	deployed bool
}

// Mesh returns the running mesh that client calls. The installation must be loaded.
func (u *Upgrader) Mesh(client api.Caller) *Mesh { return &Mesh{in: u.in, upgrader: u, client: client} }

// Module waits for the controller, whose database or broker may just have restarted. It returns the zero value for an unknown module.
func (m *Mesh) Module(ctx context.Context, name string) (api.ModuleStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	return retry.Do(ctx, func() (api.ModuleStatus, error) {
		list, err := api.ModuleList.Do(ctx, m.client, api.None{})
		if err != nil {
			return api.ModuleStatus{}, fmt.Errorf("list the modules: %w; if the controller's database is being converted, try again later", err)
		}
		if i := slices.IndexFunc(list.Modules, func(s api.ModuleStatus) bool { return s.Module == name }); i >= 0 {
			return list.Modules[i], nil
		}
		return api.ModuleStatus{}, nil
	})
}

func (m *Mesh) checkRolledOut(ctx context.Context) error {
	controller, err := m.Module(ctx, "controller")
	if err != nil {
		return err
	}
	if controller.State == "behind" {
		return fmt.Errorf("the imported release is not rolled out: first run mesh-genesis upgrade --dir %s --apply", m.in.Dir)
	}
	return nil
}

func (m *Mesh) Nodes(ctx context.Context, name string) ([]string, error) {
	module, err := m.Module(ctx, name)
	if err != nil {
		return nil, err
	}
	if module.Repository != m.in.SourceURL() {
		return nil, fmt.Errorf("%w: this mesh does not have Mesh's module of that name", serverupgrade.ErrManual)
	}
	if len(module.Nodes) == 0 {
		return nil, nil
	}
	native, err := haveThisPlatform(ctx, m.client, module.Nodes)
	if err != nil {
		return nil, err
	}
	if !native {
		return nil, fmt.Errorf("%w: it runs on another architecture than the release's images; use mesh database export and import", serverupgrade.ErrManual)
	}
	plan, err := api.DeliveryPlan.Do(ctx, m.client, api.PlanIn{Nodes: module.Nodes})
	if err != nil {
		return nil, fmt.Errorf("plan the deploy: %w", err)
	}
	for _, node := range plan.Nodes {
		if _, pinned := node.Pins[name]; pinned {
			return nil, fmt.Errorf("it is pinned on %s; unpin it with mesh assign %s --node %[1]s --latest", node.Node, name)
		}
	}
	return module.Nodes, nil
}

func (m *Mesh) Manifest(ctx context.Context, store *registry.Client, name string) (schema.Manifest, error) {
	module, err := m.Module(ctx, name)
	if err != nil {
		return schema.Manifest{}, err
	}
	return store.Manifest(ctx, name, module.Digest)
}

func (m *Mesh) Build(ctx context.Context, name string) error {
	module, err := m.Module(ctx, name)
	if err != nil {
		return err
	}
	if len(module.Nodes) == 0 && module.Digest == "" {
		return nil // its first deploy builds it, and only then downloads the image
	}
	remaining, err := m.upgrader.importPackagedBuilds(ctx, []string{name})
	if err != nil {
		return err
	}
	if len(remaining) == 0 {
		return nil
	}
	return m.Run(ctx, "build", name)
}

func (m *Mesh) Deploy(ctx context.Context, module string) error {
	m.deployed = true
	return m.Run(ctx, "deploy", module, "--no-build", "--retry")
}

func (m *Mesh) Activity(ctx context.Context) (string, error) {
	releases, err := api.ReleaseList.Do(ctx, m.client, api.ReleaseListIn{Active: true, Limit: 1})
	if err != nil {
		return "", fmt.Errorf("list the unfinished releases: %w", err)
	}
	if len(releases.Releases) > 0 {
		return "the release " + releases.Releases[0].Name(), nil
	}
	backups, err := api.BackupStatusShow.Do(ctx, m.client, api.None{})
	if err != nil {
		return "", fmt.Errorf("list the backup runs: %w", err)
	}
	if len(backups.Running) > 0 {
		return "the " + backups.Running[0].Kind + " of " + backups.Running[0].Module, nil
	}
	return "", nil
}

// backUp keeps the newest backups on one version, because a server cannot restore the dumps of a later one.
func (m *Mesh) backUp(ctx context.Context) error {
	status, err := api.BackupStatusShow.Do(ctx, m.client, api.None{})
	if err != nil {
		return fmt.Errorf("look up the backup target: %w", err)
	}
	if status.Location == "" || status.Next.IsZero() { // after a restore, empty modules must not displace their backups
		fmt.Fprintln(m.in.Out, "no backups are scheduled: write a new one now, because earlier ones restore the servers' previous versions")
		return nil
	}
	if err := m.Run(ctx, "backup", "run"); err != nil {
		return fmt.Errorf("%w; the servers stay as reported above, so repeat only that backup", err)
	}
	return nil
}

func (m *Mesh) command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, m.upgrader.release.ProgramFile("mesh"), append([]string{"--context", m.in.InstallerContextFile()}, args...)...)
}

// Run prints and runs a command of the program mesh.
func (m *Mesh) Run(ctx context.Context, args ...string) error {
	fmt.Fprintln(m.in.Out, "$ mesh", strings.Join(args, " "))
	cmd := m.command(ctx, append(args, "--yes", "--timeout=1h")...)
	cmd.Stdout, cmd.Stderr = m.in.Out, m.in.Out
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("mesh %s: %w", strings.Join(args, " "), err)
	}
	return nil
}

func (m *Mesh) Exec(ctx context.Context, module, node string, command []string) ([]byte, error) {
	var stderr strings.Builder
	cmd := m.command(ctx, append([]string{"exec", module + "/server", "--node", node, "--"}, command...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s (%w)", strings.TrimSpace(stderr.String()), err)
	}
	return out, nil
}
