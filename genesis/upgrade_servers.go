package genesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/convert"
	"github.com/mesh-control/mesh/genesis/internal/images"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/serverupgrade"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// ServerOptions select what [Installer.UpgradeServers] does. The zero value upgrades.
type ServerOptions struct {
	Revert        bool // return to the version and the data from before the upgrade
	DiscardWrites bool // accept that Revert discards the later writes
	DeleteOldData bool // delete the data that was retained for Revert
}

func (o ServerOptions) check(modules []string) error {
	for _, module := range modules {
		if !slices.Contains(ownmodules.Servers, module) {
			return fmt.Errorf("%q is not one of Mesh's servers: choose from %s", module, strings.Join(ownmodules.Servers, ", "))
		}
	}
	switch {
	case o.Revert && o.DeleteOldData:
		return errors.New("--revert needs the data that --delete-old-data deletes: pass only one")
	case o.DiscardWrites && !o.Revert:
		return errors.New("--discard-writes applies only to --revert")
	case (o.Revert || o.DeleteOldData) && len(modules) == 0:
		return errors.New("--revert and --delete-old-data need the name of a module, such as postgres")
	}
	return nil
}

// UpgradeServers takes modules such as postgres, by default all, to the major versions of the release that [Installer.ApplyUpgrade] has
// rolled out. It is safe to interrupt and to repeat.
func (in *Installer) UpgradeServers(ctx context.Context, options ServerOptions, modules ...string) error {
	return in.run(func(s *installSteps) error { return s.upgradeServers(ctx, options, modules...) })
}

func (in *installSteps) upgradeServers(ctx context.Context, options ServerOptions, modules ...string) error {
	if err := options.check(modules); err != nil {
		return err
	}
	if err := in.CheckHasEngine(); err != nil {
		return err
	}
	return in.RerunPhases(ctx, journal.Phase{Name: "servers", Run: func(ctx context.Context) (string, error) {
		client := in.APIClient()
		defer client.Close()
		mesh := &serverMesh{in: in, client: client}
		if err := mesh.checkRolledOut(ctx); err != nil {
			return "", err
		}
		_, store, err := in.ActiveRegistry(ctx)
		if err != nil {
			return "", err
		}
		defer store.Close()
		u := serverupgrade.Upgrader{Mesh: mesh, Registry: store, Layout: in.Layout(), Program: in.programFile("mesh-genesis"), Out: in.Out}
		summary, err := in.changeServers(ctx, u, options, modules)
		if mesh.deployed && ctx.Err() == nil {
			err = errors.Join(err, mesh.backUp(ctx))
		}
		return summary, err
	}})
}

// upgradeUnusedServers makes the servers that the mesh has never built start at the release's versions.
func (in *installSteps) upgradeUnusedServers(ctx context.Context, client api.Caller) error {
	for _, name := range ownmodules.Servers {
		server, err := images.ReadServer(in.Layout(), ownmodules.ServerImage(name, ownmodules.InstalledTag))
		if err != nil {
			return err
		}
		if !ownmodules.IsEarlierSeries(server.Current, server.Shipped) || server.Change.From != "" {
			continue
		}
		module, err := (&serverMesh{in: in, client: client}).module(ctx, name)
		if err != nil {
			return err
		}
		if module.Digest != "" || len(module.Nodes) > 0 {
			fmt.Fprintf(in.Out, "server    %s stays at version %s; run mesh-genesis upgrade-servers --dir %s %[1]s\n", name, ownmodules.Series(server.Current), in.Dir)
		} else if err := in.upgradeServers(ctx, ServerOptions{}, name); err != nil && !errors.Is(err, serverupgrade.ErrManual) {
			return err
		}
	}
	return nil
}

func (in *installSteps) changeServers(ctx context.Context, u serverupgrade.Upgrader, options ServerOptions, modules []string) (summary string, err error) {
	var skipped []string
	for _, module := range ownmodules.Servers {
		switch {
		case len(modules) > 0 && !slices.Contains(modules, module):
			continue
		case options.Revert:
			err = u.Revert(ctx, module, options.DiscardWrites)
		case options.DeleteOldData:
			err = u.DeleteOldData(ctx, module)
		default:
			err = u.Upgrade(ctx, module)
		}
		if errors.Is(err, serverupgrade.ErrManual) && len(modules) == 0 {
			fmt.Fprintf(in.Out, "%s: %v\n", module, err)
			skipped = append(skipped, module)
		} else if err != nil {
			return "", fmt.Errorf("%s: %w", module, err)
		}
		if err := in.StoreInstallationFilesInDatabase(ctx); err != nil { // a backup records the servers' versions
			return "", err
		}
	}
	if in.Foundation == FoundationProcesses {
		skipped = append(skipped, "the control plane's own PostgreSQL and RabbitMQ, which are this machine's packages")
	}
	if len(skipped) > 0 {
		return "done, except for " + strings.Join(skipped, ", "), nil
	}
	return "done", nil
}

// ConvertDataCommand is the command with which [Installer.UpgradeServers] runs mesh-genesis in a server's container.
const ConvertDataCommand = convert.Subcommand

// ConvertData implements [ConvertDataCommand].
func ConvertData(ctx context.Context, args []string, out io.Writer) error {
	return convert.Main(ctx, args, out)
}

// serverMesh implements [serverupgrade.Mesh].
type serverMesh struct {
	in       *installSteps
	client   api.Caller
	deployed bool
}

// module waits for the controller, whose database or broker may just have restarted. It returns the zero value for an unknown module.
func (m *serverMesh) module(ctx context.Context, name string) (api.ModuleStatus, error) {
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

func (m *serverMesh) checkRolledOut(ctx context.Context) error {
	controller, err := m.module(ctx, "controller")
	if err != nil {
		return err
	}
	if controller.State == "behind" {
		return fmt.Errorf("the imported release is not rolled out: first run mesh-genesis upgrade --dir %s --apply", m.in.Dir)
	}
	return nil
}

func (m *serverMesh) Nodes(ctx context.Context, name string) ([]string, error) {
	module, err := m.module(ctx, name)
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

func (m *serverMesh) Manifest(ctx context.Context, store *registry.Client, name string) (schema.Manifest, error) {
	module, err := m.module(ctx, name)
	if err != nil {
		return schema.Manifest{}, err
	}
	return store.Manifest(ctx, name, module.Digest)
}

func (m *serverMesh) Build(ctx context.Context, name string) error {
	module, err := m.module(ctx, name)
	if err != nil {
		return err
	}
	if len(module.Nodes) == 0 && module.Digest == "" {
		return nil // its first deploy builds it, and only then downloads the image
	}
	remaining, err := m.in.importPackagedBuilds(ctx, []string{name})
	if err != nil {
		return err
	}
	if len(remaining) == 0 {
		return nil
	}
	return m.run(ctx, "build", name)
}

func (m *serverMesh) Deploy(ctx context.Context, module string) error {
	m.deployed = true
	return m.run(ctx, "deploy", module, "--no-build", "--retry")
}

func (m *serverMesh) Activity(ctx context.Context) (string, error) {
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
func (m *serverMesh) backUp(ctx context.Context) error {
	status, err := api.BackupStatusShow.Do(ctx, m.client, api.None{})
	if err != nil {
		return fmt.Errorf("look up the backup target: %w", err)
	}
	if status.Location == "" || status.Next.IsZero() { // after a restore, empty modules must not displace their backups
		fmt.Fprintln(m.in.Out, "no backups are scheduled: write a new one now, because earlier ones restore the servers' previous versions")
		return nil
	}
	if err := m.run(ctx, "backup", "run"); err != nil {
		return fmt.Errorf("%w; the servers stay as reported above, so repeat only that backup", err)
	}
	return nil
}

func (m *serverMesh) command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, m.in.programFile("mesh"), append([]string{"--context", m.in.InstallerContextFile()}, args...)...)
}

func (m *serverMesh) run(ctx context.Context, args ...string) error {
	fmt.Fprintln(m.in.Out, "$ mesh", strings.Join(args, " "))
	cmd := m.command(ctx, append(args, "--yes", "--timeout=1h")...)
	cmd.Stdout, cmd.Stderr = m.in.Out, m.in.Out
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("mesh %s: %w", strings.Join(args, " "), err)
	}
	return nil
}

func (m *serverMesh) Exec(ctx context.Context, module, node string, command []string) ([]byte, error) {
	var stderr strings.Builder
	cmd := m.command(ctx, append([]string{"exec", module + "/server", "--node", node, "--"}, command...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s (%w)", strings.TrimSpace(stderr.String()), err)
	}
	return out, nil
}
