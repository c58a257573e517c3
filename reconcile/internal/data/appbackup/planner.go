package appbackup

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// planner plans runs from one reading of the mesh.
type planner struct {
	survey.Survey
	q        extension.Queryer
	settings settings
	// restoresVersion is set while planning for the version of a backup, which has all of that backup's data.
	restoresVersion bool
}

func newPlanner(ctx context.Context, q extension.Queryer, s settings) (*planner, error) {
	taken, err := survey.Take(ctx, q)
	if err != nil {
		return nil, err
	}
	return &planner{Survey: *taken, q: q, settings: s}, nil
}

func (p *planner) lacksData(module string) bool { return len(p.Incomplete[module]) > 0 }

// checkMounted is [survey.Survey.CheckMounted] for the version that will run.
func (p *planner) checkMounted(module, node string, part api.BackupPart) error {
	if p.restoresVersion {
		return nil
	}
	return p.CheckMounted(module, node, part)
}

// anyNode chooses a node for a step that needs only the target. It prefers those that are known to reach it.
func (p *planner) anyNode(module string) (string, error) {
	candidates := slices.Concat([]string{p.settings.Node}, p.Assigned[module], p.Assigned["controller"])
	for _, n := range p.Mesh.Nodes {
		candidates = append(candidates, n.Name)
	}
	for _, name := range candidates {
		if p.CheckNodes(name) == nil {
			return name, nil
		}
	}
	return "", &api.Error{Code: api.CodeBlocked, Message: "every node is unreachable, or has an outdated host", Remedy: "mesh doctor"}
}

// deployedVersion returns the manifest and settings that were last pushed to a node. They are empty if it lacks the module.
func deployedVersion(ctx context.Context, q extension.Queryer, module, node string) (schema.Manifest, map[string]string, error) {
	pushed, err := delivery.ReadPushed(ctx, q, node)
	if err != nil || !pushed.Has(module) {
		return schema.Manifest{}, nil, err
	}
	version := pushed.Version(module)
	documents, err := inventory.Documents(ctx, q, []string{version.Manifest})
	return documents[version.Manifest], version.Settings, err
}

// resolvePath returns the path that a part has on a node. The deployed module must use it, so that a backup cannot
// direct a restore elsewhere.
func resolvePath(ctx context.Context, q extension.Queryer, module, node, name string) (string, error) {
	manifest, given, err := deployedVersion(ctx, q, module, node)
	if err != nil {
		return "", err
	}
	if !slices.Contains(compose.LocalStorage(manifest).Paths, name) {
		return "", failure("the deployed version of " + module + " stores no data in " + name + "; roll it back to the version of the backup")
	}
	path, err := compose.ResolveDataPath(manifest, given, node, name)
	if err != nil {
		return "", failure(err.Error())
	}
	return path, nil
}
