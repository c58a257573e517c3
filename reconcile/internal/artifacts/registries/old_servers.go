package registries

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// mappingsTimeout limits how long an unreachable registry delays mesh doctor.
const mappingsTimeout = 2 * time.Second

// checkServerVersions warns about the assigned servers that an upgrade of Mesh has left on an earlier major version.
func (r *Registries) checkServerVersions(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	mesh, err := inventory.Mesh(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	used, err := inventory.RegistryInUse(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	assigned := slices.DeleteFunc(slices.Clone(ownmodules.Servers), func(module string) bool {
		return !slices.ContainsFunc(mesh.Assignments, func(a compose.Assignment) bool { return a.Module == module })
	})
	if used == nil || len(assigned) == 0 {
		return nil, nil
	}
	return findOldServers(assigned, r.availableMappings(ctx, *used)), nil
}

// availableMappings returns nil if the registry is unusable, which is not this check's subject.
func (r *Registries) availableMappings(ctx context.Context, used inventory.Registry) []registry.Mapping {
	client, err := r.newClient(used, []registry.Access{{Repository: repositoryPatterns[1], Actions: []string{registry.ActionPull}}, listAccess})
	if err != nil {
		return nil
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, mappingsTimeout)
	defer cancel()
	mappings, _ := client.Mappings(ctx)
	return mappings
}

func findOldServers(modules []string, mappings []registry.Mapping) (findings []api.Finding) {
	for _, module := range modules {
		installed := ownmodules.ServerImage(module, ownmodules.InstalledTag)
		images := slices.DeleteFunc(slices.Clone(mappings), func(m registry.Mapping) bool {
			return !strings.HasPrefix(m.Name, ownmodules.ServerImage(module, "")) || m.Name == installed
		})
		var current string
		for _, image := range images {
			if slices.Contains(mappings, registry.Mapping{Name: installed, Digest: image.Digest}) {
				current = image.Name
			}
		}
		newest := current
		for _, image := range images {
			if ownmodules.IsEarlierSeries(newest, image.Name) {
				newest = image.Name
			}
		}
		if newest != current {
			findings = append(findings, api.Finding{
				Check: "release.servers", Severity: extension.SeverityWarning,
				Message: fmt.Sprintf("%s uses %s, and Mesh's upgrades bring fixes only for version %s", module, current, ownmodules.Series(newest)),
				Fix:     "on the first machine: mesh-genesis upgrade-servers --dir DIR " + module,
			})
		}
	}
	return findings
}
