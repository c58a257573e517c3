package restore

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// restoreFoundation supplies the control-plane modules that the backup omits, and starts the servers.
func (r *restorer) restoreFoundation(ctx context.Context) (string, error) {
	if !r.Layout().HandedOver() {
		if err := r.supplyOmittedModules(ctx); err != nil {
			return "", err
		}
	}
	return r.steps.StartFoundation(ctx)
}

// supplyOmittedModules completes a backup of an earlier release, which treated a control-plane module as an application
// once its settings had changed. It uses the module's images if they were restored, and otherwise builds it.
func (r *restorer) supplyOmittedModules(ctx context.Context) error {
	required, err := r.oldInstallation.RequiredModules()
	if err != nil {
		return err
	}
	client, err := r.Servers.RegistryClient()
	if err != nil {
		return err
	}
	defer client.Close()
	var toBuild []string
	for _, m := range slices.Concat(r.backup.Included, r.backup.Rebuilt) {
		if !slices.Contains(required, m.Module) {
			continue
		}
		missing, err := client.MissingContent(ctx, registry.ManifestRepository(m.Module), m.Digest)
		if err != nil {
			return err
		}
		if len(missing) > 0 {
			toBuild = append(toBuild, m.Module)
			continue
		}
		if err := r.saveRestoredResult(ctx, client, m); err != nil {
			return err
		}
		r.addToControlPlane(m)
	}
	if len(toBuild) == 0 {
		return nil
	}
	fmt.Fprintf(r.Out, "      the backup lacks the images of %s: building them from this release\n", strings.Join(toBuild, ", "))
	_, err = r.steps.WithGoProxyAllowed(ctx, func(ctx context.Context) (string, error) { return "", r.buildOmittedModules(ctx, client, toBuild) })
	return err
}

// buildOmittedModules also builds the controller, because an older one may not understand this release's manifests.
func (r *restorer) buildOmittedModules(ctx context.Context, client *registry.Client, modules []string) error {
	if !slices.Contains(modules, "controller") {
		modules = append(modules, "controller")
		if err := os.RemoveAll(r.Layout().ResultFile("controller")); err != nil {
			return err
		}
	}
	build := r.steps.NewBuild(client)
	stop, err := source.Serve(ctx, r.Layout(), build.GitAddress)
	if err != nil {
		return err
	}
	defer stop()
	if r.built, err = build.Rebuild(ctx, modules); err != nil {
		return err
	}
	if len(r.built) < len(modules) {
		return fmt.Errorf("the mesh cannot start without %s: correct the build error above and repeat the restore", strings.Join(modules, ", "))
	}
	for _, result := range r.built {
		r.addToControlPlane(archive.Module{Module: result.Module, Digest: result.Digest, Repository: result.Repository})
	}
	return nil
}

// addToControlPlane makes the restore start this version of a module.
func (r *restorer) addToControlPlane(m archive.Module) {
	for _, list := range []*[]archive.Module{&r.backup.Held, &r.backup.Included, &r.backup.Rebuilt} {
		*list = slices.DeleteFunc(*list, func(other archive.Module) bool { return other.Module == m.Module })
	}
	r.backup.Held = append(r.backup.Held, m)
}

// saveRestoredResult stores a restored manifest where the later phases look for the installer's builds.
func (r *restorer) saveRestoredResult(ctx context.Context, client *registry.Client, m archive.Module) error {
	manifest, err := client.Manifest(ctx, m.Module, m.Digest)
	if err != nil {
		return err
	}
	return fsutil.WriteJSON(r.Layout().ResultFile(m.Module), schema.Result{Module: m.Module, Digest: m.Digest, Manifest: &manifest})
}
