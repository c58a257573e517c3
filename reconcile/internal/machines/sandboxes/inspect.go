package sandboxes

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// lastBootFailed selects the sandbox of each template that has recently failed to boot, unless another has booted since.
const lastBootFailed = `(s.id IN (
  SELECT DISTINCT ON (module, template) id FROM mesh.sandboxes WHERE failed OR booted_at IS NOT NULL
  ORDER BY module, template, coalesce(booted_at, deleted_at) DESC) AND s.failed AND s.deleted_at > mesh.mesh_now() - interval '1 hour')`

// Pools counts the sandboxes of the modules' deployed templates. It takes one query if there are none.
func Pools(ctx context.Context, q extension.Queryer, modules []api.ModuleStatus) (map[string][]api.SandboxPool, error) {
	var names, digests, withTemplates []string
	for _, m := range modules {
		names, digests = append(names, m.Module), append(digests, m.Digest)
	}
	err := q.QueryRow(ctx, `
SELECT ARRAY(SELECT module FROM mesh.manifests WHERE digest = ANY($2) AND module = ANY($1) AND document @? $3::text::jsonpath
  UNION SELECT module FROM mesh.sandboxes WHERE module = ANY($1))`, names, digests, templatePath).Scan(&withTemplates)
	if err != nil {
		return nil, fmt.Errorf("find the modules with sandboxes: %w", err)
	}
	pools := map[string][]api.SandboxPool{}
	for _, module := range withTemplates {
		deployed, err := readTemplates(ctx, q, module)
		if err != nil {
			return nil, err
		}
		all, err := read(ctx, q, `s.module = $1 AND (s.deleted_at IS NULL OR `+lastBootFailed+`)`, module)
		if err != nil {
			return nil, err
		}
		for _, id := range slices.Sorted(maps.Keys(deployed)) {
			pools[module] = append(pools[module], countPool(deployed, id, all))
		}
	}
	return pools, nil
}

func countPool(deployed templates, id string, all []sandbox) (pool api.SandboxPool) {
	config, _ := vm.ConfigOf(deployed[id][0].Job)
	_, pool.Template, _ = strings.Cut(id, "/")
	pool.Wanted = config.Warm
	for _, s := range all {
		switch replica, _ := deployed.on(id, s.Node); {
		case s.templateID() != id:
		case s.State == api.SandboxStarting:
			pool.Starting++
		case s.State == api.SandboxReady:
			pool.InUse++
		case s.definition != replica.Definition: // of an earlier release
		case s.State == api.SandboxWarm:
			pool.Warm++
		default:
			pool.Failed, pool.Failure = s.ID, s.Message
		}
	}
	return pool
}

// FindConsoles returns the containers of the sandboxes that a request for logs selects. If none runs, it returns the templates that
// have failed to boot and sets ended: a host retains that console as the template's previous run.
func FindConsoles(ctx context.Context, q extension.Queryer, in api.ResourceLogsIn) (byNode map[string][]string, ended bool, _ error) {
	if in.Module == "" {
		return nil, false, nil
	}
	found, err := read(ctx, q, `s.module = $1 AND $2 IN ('', s.template) AND $3 IN ('', s.node)
  AND (s.id = $4 OR ($4 = '' AND (s.deleted_at IS NULL OR `+lastBootFailed+`)))`, in.Module, in.Resource, in.Node, in.Sandbox)
	if err != nil {
		return nil, false, err
	}
	running, failed := map[string][]string{}, map[string][]string{}
	for _, s := range found {
		switch {
		case s.Node == "":
		case s.State != api.SandboxDeleted:
			running[s.Node] = append(running[s.Node], vm.SandboxResource(s.templateID(), s.ID))
		case s.failed && in.Wait == 0:
			if err := s.checkConsoleRetained(ctx, q); err != nil {
				return nil, false, err
			}
			failed[s.Node] = append(failed[s.Node], s.templateID())
		}
	}
	switch {
	case len(running) > 0 && (!in.Previous || len(failed) == 0):
		return running, false, nil
	case len(failed) > 0:
		return failed, true, nil
	case in.Sandbox != "" && len(found) > 0:
		return nil, false, found[0].checkReady(extension.Scope{})
	case in.Sandbox != "":
		return nil, false, notFoundError(in.Sandbox)
	}
	deployed, err := readTemplates(ctx, q, in.Module)
	if err != nil {
		return nil, false, err
	}
	for id := range deployed {
		if in.Resource == "" || id == in.Module+"/"+in.Resource {
			return nil, false, &api.Error{Code: api.CodeNotFound, Message: "no sandbox of " + id + " is running", Remedy: "mesh sandbox create " + id}
		}
	}
	return nil, false, nil
}

// checkConsoleRetained fails if the console of a later failure has replaced that of s on its node.
func (s sandbox) checkConsoleRetained(ctx context.Context, q extension.Queryer) error {
	later, err := read(ctx, q, `s.failed AND EXISTS (SELECT FROM mesh.sandboxes e
  WHERE e.id = $1 AND (e.module, e.template, e.node) = (s.module, s.template, s.node) AND e.deleted_at < s.deleted_at)`, s.ID)
	if err != nil {
		return err
	}
	if len(later) == 0 {
		return nil
	}
	return &api.Error{
		Code: api.CodeNotFound, Message: s.Node + " retains only the console of the last sandbox that failed", Remedy: "mesh logs --sandbox " + later[len(later)-1].ID,
	}
}

// describe reports an end that the reconciler has yet to record, so that a client can tell why its stream broke.
func (s sandbox) describe() api.Sandbox {
	if s.State != api.SandboxReady {
		return s.Sandbox
	}
	if !s.now.Before(s.Expires) {
		s.State, s.Message = api.SandboxDeleted, "expired"
	} else if s.status != nil && s.status.Ended {
		s.State, s.Message = api.SandboxDeleted, s.status.Message
	}
	return s.Sandbox
}
