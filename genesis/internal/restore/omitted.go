package restore

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// supplyOmittedModules completes a backup of an earlier release, which treated a control-plane module as an application
// once its settings had changed. It uses the module's images if they were restored, and returns the modules that must be built.
func (r *restorer) supplyOmittedModules(ctx context.Context, client *registry.Client) (toBuild []string, _ error) {
	required, err := r.oldInstallation.RequiredModules()
	if err != nil {
		return nil, err
	}
	for _, m := range slices.Concat(r.backup.Included, r.backup.Rebuilt) {
		if !slices.Contains(required, m.Module) {
			continue
		}
		missing, err := client.MissingContent(ctx, registry.ManifestRepository(m.Module), m.Digest)
		if err != nil {
			return nil, err
		}
		if len(missing) > 0 {
			toBuild = append(toBuild, m.Module)
			continue
		}
		if err := r.saveRestoredResult(ctx, client, m); err != nil {
			return nil, err
		}
		r.addToControlPlane(m)
	}
	return toBuild, nil
}

// addToControlPlane makes the restore start this version of a module.
func (r *restorer) addToControlPlane(m backupfile.Module) {
	for _, list := range []*[]backupfile.Module{&r.backup.Held, &r.backup.Included, &r.backup.Rebuilt} {
		*list = slices.DeleteFunc(*list, func(other backupfile.Module) bool { return other.Module == m.Module })
	}
	r.backup.Held = append(r.backup.Held, m)
}

// saveRestoredResult stores a restored manifest where the later phases look for the installer's builds.
func (r *restorer) saveRestoredResult(ctx context.Context, client *registry.Client, m backupfile.Module) error {
	manifest, err := client.Manifest(ctx, m.Module, m.Digest)
	if err != nil {
		return err
	}
	return fsutil.WriteJSON(r.Layout().ResultFile(m.Module), schema.Result{Module: m.Module, Digest: m.Digest, Manifest: &manifest})
}
