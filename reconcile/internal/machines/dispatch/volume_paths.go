package dispatch

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/workerpaths"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// maxPathRules bounds the label that carries a module's rules.
const maxPathRules = 100

func pathRuleMethod(call api.Call[api.PathRulesIn, api.PathRulesOut], keep bool) extension.Method {
	options := extension.Options{Resources: extension.On("module", func(in api.PathRulesIn) string { return in.Module })}
	return extension.Handle(call, options, func(ctx context.Context, c *extension.MethodContext, in api.PathRulesIn) (api.PathRulesOut, error) {
		return setPathRules(ctx, c, in, keep)
	})
}

func setPathRules(ctx context.Context, c *extension.MethodContext, in api.PathRulesIn, keep bool) (out api.PathRulesOut, _ error) {
	if len(in.Paths) == 0 || len(in.Paths) > maxPathRules {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("expected 1 to %d paths", maxPathRules)}
	}
	if ownmodules.Has(in.Module) {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: in.Module + " is part of Mesh, and declares all of its data"}
	}
	if err := moduledata.CheckNotHeld(ctx, c.Tx, in.Module); err != nil {
		return out, err
	}
	containers, err := listRuleContainers(ctx, c.Tx, in.Module)
	if err != nil {
		return out, err
	}
	container, err := findRuleContainer(containers, in)
	if err != nil {
		return out, err
	}
	for _, name := range in.Paths {
		rule := api.PathRule{Container: path.Base(container.ID), Path: path.Clean(name), Keep: keep}
		if err := checkPathRule(container, rule); err != nil {
			return out, &api.Error{Code: api.CodeInvalidInput, Message: err.Error(), Remedy: "mesh status " + in.Module + " lists the paths with data"}
		}
		if err := inventory.SetPathRule(ctx, c.Context, c.Tx, in.Module, rule); err != nil {
			return out, err
		}
	}
	paths, err := inventory.ReadPaths(ctx, c.Tx, in.Module)
	if err != nil {
		return out, err
	}
	if len(paths.Rules) > maxPathRules {
		return out, &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("a module can keep or discard at most %d paths", maxPathRules), Remedy: "name their directory instead",
		}
	}
	out.Rules = paths.Rules
	if !keep {
		return out, nil
	}
	for _, r := range containers {
		lacksPath := func(name string) bool { return !getsKeptPath(r, container, path.Clean(name), paths) }
		if workerpaths.HasImageOf(r, container) && slices.ContainsFunc(in.Paths, lacksPath) {
			out.Unshared = append(out.Unshared, path.Base(r.ID))
		}
	}
	out.Unshared = slices.Compact(slices.Sorted(slices.Values(out.Unshared)))
	return out, nil
}

// getsKeptPath reports whether a worker can share a path, as far as the controller knows. A deploy warns of the other obstacles.
func getsKeptPath(worker, owner schema.Resource, kept string, known inventory.Paths) bool {
	hasOwnData := slices.ContainsFunc(known.Written, func(found api.WrittenPath) bool {
		return path.Base(copies.Original(found.Resource)) == path.Base(worker.ID) && !found.Startup && subpath.Within(found.Path, kept)
	})
	return !hasOwnData && workerpaths.CanShare(worker, owner, kept, known.Rules)
}

func checkPathRule(container schema.Resource, rule api.PathRule) error {
	if !rule.Keep && container.HasMountAt(rule.Path) { // it lets a deploy remove the mount
		return written.CheckPath(rule.Path)
	}
	for _, m := range container.Mounts {
		if subpath.Within(rule.Path, m.Target) {
			return fmt.Errorf("%s is in the mount at %s, which module.json or the Compose file specifies", rule.Path, m.Target)
		}
	}
	for _, kept := range schema.PathRulesOf(container.Labels).Keep {
		if kept != rule.Path && subpath.Within(rule.Path, kept) {
			return fmt.Errorf("%s is in %s, which is kept as a whole", rule.Path, kept)
		}
	}
	if !rule.Keep {
		return written.CheckPath(rule.Path)
	}
	for _, entry := range container.Tmpfs {
		if target, _, _ := strings.Cut(entry, ":"); subpath.Within(rule.Path, target) {
			return fmt.Errorf("%s is in the tmpfs at %s, whose files cannot be kept", rule.Path, target)
		}
	}
	if container.ReadOnly && !slices.ContainsFunc(container.Files, func(f schema.ContainerFile) bool { return f.Target == rule.Path }) {
		return fmt.Errorf(`the container is read-only; to make %s writable, add a volume to its "mounts"`, rule.Path)
	}
	return written.CheckKeepable(rule.Path)
}

// listRuleContainers returns the deployed containers, followed by those of the newest build. Before the first build, it uses the source.
func listRuleContainers(ctx context.Context, q extension.Queryer, module string) ([]schema.Resource, error) {
	assignments, err := inventory.AssignmentsTo(ctx, q, module)
	if err != nil {
		return nil, err
	}
	var resources []schema.Resource
	for _, a := range assignments {
		last, err := delivery.ReadPushed(ctx, q, a.Node)
		if err != nil {
			return nil, err
		}
		resources = append(resources, last.ResourcesOf(module)...)
	}
	manifests, err := inventory.Manifests(ctx, q)
	if err != nil {
		return nil, err
	}
	if _, built := manifests[module]; !built {
		unbuilt, err := inventory.ReadSource(ctx, q, module)
		if err != nil {
			return nil, err
		}
		resources = append(resources, unbuilt.Resources...)
	}
	return slices.DeleteFunc(append(resources, manifests[module].Document.Resources...), func(r schema.Resource) bool {
		return r.Type != schema.TypeContainer || copies.IsAdded(r.ID)
	}), nil
}

func findRuleContainer(containers []schema.Resource, in api.PathRulesIn) (none schema.Resource, _ error) {
	var names []string
	for _, r := range containers {
		if path.Base(r.ID) == copies.Original(in.Container) {
			return r, nil
		}
		names = append(names, in.Module+"/"+path.Base(r.ID))
	}
	switch names = slices.Compact(slices.Sorted(slices.Values(names))); {
	case len(names) == 0:
		return none, &api.Error{Code: api.CodeNotFound, Message: "module " + in.Module + " is unknown or has no container", Remedy: "mesh status"}
	case len(names) > 1 || in.Container != "":
		return none, &api.Error{Code: api.CodeInvalidInput, Message: "name one of the module's containers: " + strings.Join(names, ", ")}
	}
	return containers[0], nil
}
