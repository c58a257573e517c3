package builds

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// asCaller returns a client that has only the permissions of a method's caller.
func asCaller(c *extension.MethodContext) api.Caller {
	return c.API.(interface {
		As(caller extension.Caller, idempotencyKey string) api.Caller
	}).As(c.Caller, "")
}

// compareLaunch reports what the mesh has under the name of a proposed module.
func compareLaunch(ctx context.Context, c *extension.MethodContext, in api.LaunchCompareIn) (out api.LaunchComparison, _ error) {
	caller := asCaller(c)
	stored, err := visibleSnapshot(ctx, caller, in.Module)
	if err != nil {
		return out, err
	}
	list, err := api.ModuleList.Do(ctx, caller, api.None{})
	if err != nil {
		return out, err
	}
	if i := slices.IndexFunc(list.Modules, func(m api.ModuleStatus) bool { return m.Module == in.Module }); i >= 0 {
		out.Exists, out.Repository = true, list.Modules[i].Repository
	}
	out.Replaces, out.Lacking = replacedSource(in, stored, out.Repository), in.Grants
	if in.Compose && (len(in.Grants) > 0 || out.Replaces != "") {
		grants, err := api.ModuleGrantList.Do(ctx, caller, api.ModuleGrantListIn{Module: in.Module})
		if err := ignoreUnknownModule(err); err != nil {
			return out, err
		}
		if out.Replaces != "" {
			out.Stale = grants.Granted
		} else {
			out.Lacking = slices.DeleteFunc(in.Grants, func(grant string) bool { return slices.Contains(grants.Granted, grant) })
		}
	}
	if len(in.Variables) == 0 {
		return out, nil
	}
	config, err := api.ConfigList.Do(ctx, caller, api.ConfigRef{Module: in.Module})
	for _, v := range config.Variables {
		if slices.Contains(in.Variables, v.Name) {
			out.Set = append(out.Set, v.Name)
		}
	}
	return out, ignoreUnknownModule(err)
}

// replacedSource describes the other source that has the module's name, or returns "". current is the module's repository, if any.
func replacedSource(in api.LaunchCompareIn, stored api.Snapshot, current string) string {
	switch {
	case stored.Origin == "" && matchWatchedURL([]string{current}, in.Repository) == current:
		return ""
	case stored.Origin == "":
		return current
	case stored.Origin != in.Origin, stored.Origin == inspection.PastedOrigin: // pasted files may have different authors
		return "a snapshot of " + stored.Origin
	case current != stored.Repository: // an earlier takeover was interrupted
		return current
	}
	return ""
}

// visibleSnapshot returns a module's snapshot, or the zero value.
func visibleSnapshot(ctx context.Context, caller api.Caller, module string) (api.Snapshot, error) {
	list, err := api.SnapshotList.Do(ctx, caller, api.None{})
	if err != nil {
		return api.Snapshot{}, err
	}
	if i := slices.IndexFunc(list.Snapshots, func(s api.Snapshot) bool { return s.Module == module }); i >= 0 {
		return list.Snapshots[i], nil
	}
	return api.Snapshot{}, nil
}

func ignoreUnknownModule(err error) error {
	if api.HasCode(err, api.CodeNotFound) {
		return nil
	}
	return err
}
