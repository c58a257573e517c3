// Package rollout builds an imported release of Mesh and deploys its modules. It reads the mesh's state through the
// API, and makes each change with a mesh command that it prints first, so that an operator can repeat any step by hand.
// The import of packaged programs has no command, but gives the same artifacts as mesh build.
package rollout

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
)

// Mesh's own modules that an upgrade replaces. Replacing the others, such as postgres, would interrupt applications.
const (
	controller = "controller"
	catalogue  = "catalogue"
	builder    = "builder"
	registry   = "registry"
	host       = "host"
	ingress    = "ingress"
)

var (
	controlPlane = ownmodules.ControlPlane.Modules()
	upgraded     = append(slices.Clone(controlPlane), host, ingress)
)

// longTimeout allows for builds with an empty cache, and for pushes to a large fleet.
const longTimeout = "--timeout=2h"

// Upgrade rolls out the release that is in the mesh's source repository.
type Upgrade struct {
	Controller api.Caller
	RunCLI     func(ctx context.Context, args ...string) error
	GoImage    string // toolchain image to give the builders first; "" keeps theirs
	All        bool   // also deploy the other modules, such as postgres
	Out        io.Writer
	// ImportPackaged makes the release's programs the current builds of modules, and returns those that must be compiled.
	ImportPackaged func(ctx context.Context, modules []string) (remaining []string, err error)
}

// step is a titled list of actions.
type step struct {
	title   string
	actions []func(context.Context, Upgrade) error
}

// add appends a mesh command.
func (s *step) add(args ...string) {
	s.actions = append(s.actions, func(ctx context.Context, u Upgrade) error { return u.runCommand(ctx, args...) })
}

// addDeploy appends the commands that release the last builds of modules, in the given order.
func (s *step) addDeploy(state meshState, modules ...string) {
	for _, module := range modules {
		if len(state.nodesOf(module)) > 0 { // a deploy would give it a replica
			s.add(deployCommand(module)...)
		}
	}
}

// deployCommand retries, because an operator repeats an upgrade after correcting why it was rolled back.
func deployCommand(module string, flags ...string) []string {
	return slices.Concat([]string{"deploy", module, "--no-build", "--retry", longTimeout}, flags)
}

// addDeployAfterHosts is like addDeploy, for a module that an outdated host does not get. It stays pending while such a node is off.
func (s *step) addDeployAfterHosts(module string) {
	s.actions = append(s.actions, func(ctx context.Context, u Upgrade) error {
		now, err := readMeshState(ctx, u.Controller)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(now.nodesOf(module), now.isOutdated) {
			return nil
		}
		return u.runCommand(ctx, deployCommand(module)...)
	})
}

// addNewDefaults appends a second deploy of the modules that the previous controller has composed, if the new one gives them other defaults.
func (s *step) addNewDefaults(state meshState) {
	s.actions = append(s.actions, func(ctx context.Context, u Upgrade) error {
		pending, err := pendingOn(ctx, u.Controller, state.reachableNodesOf(catalogue, controller, builder))
		if err != nil {
			return err
		}
		for _, module := range []string{catalogue, controller, builder} {
			if !slices.Contains(pending, module) {
				continue
			}
			if err := u.runCommand(ctx, deployCommand(module)...); err != nil {
				return err
			}
		}
		return nil
	})
}

// addImport appends the import of packaged programs. If compile is set, the mesh builds the modules that have none.
func (s *step) addImport(compile bool, modules ...string) {
	s.actions = append(s.actions, func(ctx context.Context, u Upgrade) error {
		remaining, err := u.ImportPackaged(ctx, modules)
		if err != nil {
			return fmt.Errorf("import the release's programs: %w; fix the cause and run the upgrade again", err)
		}
		if !compile {
			return nil
		}
		return u.buildBehind(ctx, remaining)
	})
}

// buildBehind skips the modules that are up to date. After an interruption, the builders may be too old for the controller's jobs.
func (u Upgrade) buildBehind(ctx context.Context, modules []string) error {
	now, err := readMeshState(ctx, u.Controller)
	if err != nil {
		return err
	}
	behind := slices.DeleteFunc(modules, func(module string) bool { return now.modules[module].State == "ok" })
	if len(behind) == 0 {
		return nil
	}
	return u.runCommand(ctx, slices.Concat([]string{"build"}, behind, []string{longTimeout})...)
}

func (u Upgrade) runCommand(ctx context.Context, args ...string) error {
	command := "mesh " + strings.Join(args, " ")
	fmt.Fprintln(u.Out, "$", command)
	if err := u.RunCLI(ctx, args...); err != nil {
		return fmt.Errorf("the upgrade stopped at %q: %w; fix the cause and run the upgrade again", command, err)
	}
	return nil
}

// Run checks that the mesh is ready, backs up the mesh, and runs the steps until one fails.
func (u Upgrade) Run(ctx context.Context) error {
	state, err := readMeshState(ctx, u.Controller)
	if err != nil {
		return err
	}
	if err := state.checkReady(ctx, u.Controller); err != nil {
		return fmt.Errorf("the release was imported, but not rolled out: %w", err)
	}
	builders, err := u.buildersForGoImage(ctx, state)
	if err != nil {
		return err
	}
	if err := u.backUpMesh(ctx, state); err != nil {
		return err
	}
	steps := u.steps(state, builders)
	for i, s := range steps {
		fmt.Fprintf(u.Out, "\n%d/%d %s\n", i+1, len(steps), s.title)
		for _, action := range s.actions {
			if err := action(ctx, u); err != nil {
				return err
			}
		}
	}
	return u.printSummary(ctx)
}

// backUpMesh precedes the release's migrations, which cannot be undone. It respects a schedule that is off or paused: the
// backup of a partly restored mesh must not become the newest.
func (u Upgrade) backUpMesh(ctx context.Context, state meshState) error {
	if state.isInterrupted() { // an outdated host would refuse the backup
		fmt.Fprintln(u.Out, "the controller is already upgraded, so the upgrade continues without another backup")
		return nil
	}
	status, err := api.BackupStatusShow.Do(ctx, u.Controller, api.None{})
	if err != nil {
		return fmt.Errorf("look up the backup target: %w", err)
	}
	if status.Location == "" || status.Next.IsZero() {
		fmt.Fprintln(u.Out, "no backups are scheduled, so the upgrade writes none")
		return nil
	}
	if err := u.runCommand(ctx, "backup", "run", api.MeshBackups, longTimeout); err != nil {
		return fmt.Errorf("%w; to upgrade without a backup, first run mesh backup schedule off", err)
	}
	return nil
}

// buildersForGoImage returns the nodes whose builder should get u.GoImage, which is new only for this machine's architecture.
func (u Upgrade) buildersForGoImage(ctx context.Context, state meshState) (nodes []string, err error) {
	if u.GoImage == "" {
		return nil, nil
	}
	for _, node := range state.nodesOf(builder) {
		shown, err := api.NodeShow.Do(ctx, u.Controller, api.NodeRef{Node: node})
		if err != nil {
			return nil, fmt.Errorf("look up the platform of node %s: %w", node, err)
		}
		if platform := shown.Agent.Platform; platform == "linux/"+runtime.GOARCH {
			nodes = append(nodes, node)
		} else {
			fmt.Fprintf(u.Out, "warning: the builder on %s is %s; set its toolchain-go to an image of %s yourself\n", node, platform, runtime.Version())
		}
	}
	return nodes, nil
}

// steps compiles everything before it replaces anything: a release that does not compile then changes no node, and the new controller
// gives the old builders no job. It sends an old host only schema.UpgradeModules, so the other modules follow the hosts.
func (u Upgrade) steps(state meshState, builders []string) []step {
	toolchain := step{title: "replace the builders' Go toolchain"}
	for _, node := range builders {
		toolchain.add("assign", builder, "--node", node, "--set", "toolchain-go="+u.GoImage)
	}
	if len(builders) > 0 {
		toolchain.add("deploy", builder, "--keep-build", longTimeout)
	}

	control := step{title: "upgrade the control plane, one node at a time"}
	control.addDeploy(state, catalogue, controller, builder) // the controller reads tables that the catalogue migrates

	hosts := step{title: "upgrade the hosts"}
	hosts.add(deployCommand(host, "--batch=10%")...)
	hosts.addNewDefaults(state)

	// The registry's build only copies an imported image, whose tag the builder may have cached.
	store := step{title: "upgrade the registry"}
	if state.runsOwn(registry) {
		store.add("build", registry, "--no-cache")
		store.addDeployAfterHosts(registry)
	}

	ingresses := step{title: "upgrade the ingresses"}
	if state.runsOwn(ingress) {
		ingresses.addDeploy(state, ingress)
	}

	all := []step{toolchain, buildStep(state), control, hosts, store, ingresses, u.otherModulesStep(state)}
	return slices.DeleteFunc(all, func(s step) bool { return len(s.actions) == 0 })
}

// buildStep first assigns the host, because a module is built for the platforms of its nodes.
func buildStep(state meshState) step {
	s := step{title: "build the release"}
	if nodes := state.nodesToGiveHost(); len(nodes) > 0 {
		assign := []string{"assign", host, "--cordoned"}
		for _, node := range nodes {
			assign = append(assign, "--node", node)
		}
		s.add(assign...)
	}
	s.add("repo", "refresh", state.modules[controller].Repository)
	modules := []string{controller, catalogue, builder, host}
	if state.runsOwn(ingress) {
		modules = append(modules, ingress)
	}
	s.addImport(true, modules...)
	return s
}

// otherModulesStep imports a module that is in use only to deploy it, because the next push of its node would restart it.
func (u Upgrade) otherModulesStep(state meshState) step {
	s := step{title: "upgrade Mesh's other modules"}
	assigned, unused := state.otherModules()
	if len(unused) > 0 {
		s.addImport(false, unused...)
	}
	if u.All {
		for _, module := range assigned {
			s.addImport(true, module)
			s.addDeployAfterHosts(module)
		}
	}
	return s
}

// printSummary lists the nodes and the modules of Mesh that the upgrade left to the operator.
func (u Upgrade) printSummary(ctx context.Context) error {
	now, err := readMeshState(ctx, u.Controller)
	if err != nil {
		return fmt.Errorf("the release was rolled out, but its result is unknown: %w", err)
	}
	others, _ := now.otherModules()
	var late, skipped, pending, behind, unbuilt []string
	for name, node := range now.nodes {
		switch {
		case !slices.Contains(now.nodesOf(host), name):
			skipped = append(skipped, name)
		case !canPush(node):
			late = append(late, name)
		}
		for _, module := range node.Modules {
			isSent := module.Told == module.Declared && len(module.Blocked) == 0
			isUpgraded := module.Module == registry || (u.All && slices.Contains(others, module.Module))
			if isUpgraded && !isSent {
				pending = append(pending, module.Module+" on "+name)
			}
		}
	}
	for name, module := range now.modules {
		if module.Repository == now.modules[controller].Repository && module.State == "behind" && len(module.Nodes) > 0 {
			behind = append(behind, name)
		}
		if name == vm.Module && module.State == "behind" { // its build needs the network, which the upgrade does not
			unbuilt = append(unbuilt, name)
		}
	}
	fmt.Fprintf(u.Out, "\nupgraded to commit %.12s of %s\n", now.modules[controller].Commit, now.modules[controller].Repository)
	for _, rest := range []struct {
		names  []string
		format string
	}{
		{late, "nodes     %s: unreachable; each upgrades when it returns\n"},
		{skipped, "hosts     %s: suspended, or not joined yet; later, run the upgrade again\n"},
		{pending, "pending   %s: run the upgrade again when all nodes are reachable\n"},
		{unbuilt, "VMs       keep running; before you next build one, run mesh build %s\n"},
		{behind, "modules   %s: not replaced, because applications use them; upgrade with --all, or run mesh deploy MODULE\n"},
	} {
		if len(rest.names) > 0 {
			fmt.Fprintf(u.Out, rest.format, abbreviate(rest.names))
		}
	}
	return nil
}

// abbreviate sorts and joins names, and replaces all but the first ten with their number.
func abbreviate(names []string) string {
	const limit = 10
	return shortlist.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ", limit)
}
