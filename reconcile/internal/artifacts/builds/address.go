package builds

import (
	"context"

	"github.com/mesh-control/mesh/internal/project/modulecheck"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// addressForBuild returns the address of a job's module if a build argument refers to it, and otherwise "".
func addressForBuild(ctx context.Context, q inventory.Queryer, job schema.Job, module *schema.Module) (string, error) {
	if !modulecheck.BuildsWithRoute(module) {
		return "", nil
	}
	mesh, err := inventory.Mesh(ctx, q)
	document := schema.Manifest{Settings: module.Settings, Resources: module.Resources, Source: schema.Source{Environment: job.Environment}}
	return mesh.URL(job.Module, document), err
}

// markChangedAddresses records the modules that were built for another address than they have now.
func markChangedAddresses(ctx context.Context, q inventory.Queryer, index *moduleIndex, manifests map[string]inventory.ManifestRow) error {
	withURL := map[string]inventory.ManifestRow{}
	for name, row := range manifests {
		if row.Document.URL != "" {
			withURL[name] = row
		}
	}
	if len(withURL) == 0 {
		return nil
	}
	mesh, err := inventory.Mesh(ctx, q)
	if err != nil {
		return err
	}
	for name, row := range withURL {
		if url := mesh.URL(name, row.Document); url != row.Document.URL {
			index.modules[name].manifest.NewURL = url
		}
	}
	return nil
}
