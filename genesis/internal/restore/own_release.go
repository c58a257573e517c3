package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/prebuilt"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/registry"
)

const hostModule = "host"

// releaseModules work only with the database, the host and the jobs of their own release.
var releaseModules = []string{"controller", "catalogue", controlplane.BuilderModule}

// restoreFoundation gives the control plane the programs of this release, and starts the servers.
func (r *restorer) restoreFoundation(ctx context.Context) (string, error) {
	if !r.Layout().HandedOver() {
		if err := r.prepareControlPlane(ctx); err != nil {
			return "", err
		}
	}
	return r.steps.StartFoundation(ctx)
}

func (r *restorer) prepareControlPlane(ctx context.Context) error {
	client, err := r.Servers.RegistryClient()
	if err != nil {
		return err
	}
	defer client.Close()
	modules, err := r.supplyOmittedModules(ctx, client)
	if err != nil {
		return err
	}
	if len(modules) > 0 {
		fmt.Fprintf(r.Out, "      the backup lacks the images of %s: building them from this release\n", strings.Join(modules, ", "))
	}
	replaced, err := r.findModulesOfOtherRelease(ctx, client)
	if err != nil {
		return err
	}
	if len(replaced) > 0 {
		fmt.Fprintf(r.Out, "      the backup is of another release: building %s from this one\n", strings.Join(replaced, ", "))
	}
	modules = append(modules, replaced...)
	if len(modules) == 0 {
		return nil
	}
	_, err = r.steps.WithGoProxyAllowed(ctx, func(ctx context.Context) (string, error) { return "", r.buildControlPlane(ctx, client, modules) })
	return err
}

// findModulesOfOtherRelease compares the backup's control plane with the imported source, which has the backup's plugins. A backup
// of this release thus needs no compiler.
func (r *restorer) findModulesOfOtherRelease(ctx context.Context, client *registry.Client) ([]string, error) {
	own, err := prebuilt.SourceTrees(ctx, r.Layout().SourceDir(), r.Layout().TempDir(), releaseModules)
	if err != nil {
		return nil, err
	}
	backedUp := map[string]string{}
	for _, m := range r.backup.Held {
		manifest, err := client.Manifest(ctx, m.Module, m.Digest)
		if err != nil {
			return nil, err
		}
		backedUp[m.Module] = manifest.Source.Tree
	}
	return modulesToReplace(r.backup, backedUp, own), nil
}

// modulesToReplace takes source trees by module. It adds the host, because the backup's would replace the one that was just installed.
func modulesToReplace(backup backupfile.Summary, backedUp, own map[string]string) (modules []string) {
	for _, module := range releaseModules {
		if tree, held := backedUp[module]; held && tree != own[module] {
			modules = append(modules, module)
		}
	}
	isHost := func(m backupfile.Module) bool { return m.Module == hostModule }
	if len(modules) > 0 && slices.ContainsFunc(slices.Concat(backup.Included, backup.Rebuilt), isHost) {
		modules = append(modules, hostModule)
	}
	return modules
}

func (r *restorer) buildControlPlane(ctx context.Context, client *registry.Client, modules []string) error {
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
		return fmt.Errorf("the mesh cannot start without %s: correct the build error above and repeat the command, "+
			"or repeat it with the release that wrote the backup", strings.Join(modules, ", "))
	}
	for _, result := range r.built {
		if result.Module != hostModule { // the machine already runs this release's host
			r.addToControlPlane(backupfile.Module{Module: result.Module, Digest: result.Digest, Repository: result.Repository})
		}
	}
	return nil
}
