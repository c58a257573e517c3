package host

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/schema"
)

// createContainer creates a container with its volumes and files, and does not start it.
func (u *moduleUpdate) createContainer(ctx context.Context, w DesiredResource) (string, error) {
	// The image was pulled earlier, but it may have been pruned while the host waited for other resources.
	if err := u.pullImageIfMissing(ctx, w); err != nil {
		return "", err
	}
	handover, err := u.startFileHandover(ctx, w)
	if err != nil {
		return "", err
	}
	if err := handover.checkCopies(ctx); err != nil {
		return "", err
	}
	definition, err := u.containerDefinition(ctx, handover.w)
	if err != nil {
		return "", err
	}
	id, err := u.host.engine.Create(ctx, definition)
	if errors.Is(err, engine.ErrNotFound) && u.pullImageIfMissing(ctx, w) == nil { // the image or the container's new network was just pruned, so retry once
		id, err = u.host.engine.Create(ctx, definition)
	}
	if err != nil {
		return "", err
	}
	u.host.written.saveStartup(id, layer.Startup{})
	if err := errors.Join(handover.finish(ctx, id), u.host.containerFiles.chownContainerFiles(ctx, w, id)); err != nil {
		return "", err
	}
	if len(w.Mounts) == 0 || !slices.ContainsFunc(u.resources, isPrivateSecretFileWithoutOwner) {
		return id, nil
	}
	containers, err := u.listContainers(ctx)
	if err != nil {
		return "", err
	}
	return id, u.grantContainersSecretAccess(ctx, containers)
}

// containerDefinition converts a declared container into an [engine.Definition], with the image name,
// networks, environment and mounts resolved for this machine.
func (u *moduleUpdate) containerDefinition(ctx context.Context, w DesiredResource) (engine.Definition, error) {
	expanded, err := w.expandCommands()
	if err != nil {
		return engine.Definition{}, err
	}
	d := engine.Definition{
		Name: engine.NextName(u.host.cfg.Node, w.ID), Image: u.host.store.engineImageName(w.Image), Resource: expanded,
		Maker: u.host.ownerLabels(), Networks: map[string]string{}, OOMScore: oomScore(schema.ModuleOf(w.ID)),
	}
	for _, name := range w.Networks {
		d.Networks[name] = u.host.engineNetworkName(name)
	}
	if w.RunOnce {
		d.Resource.Restart = "no"
	}
	image, err := u.host.engine.InspectImage(ctx, d.Image)
	if err != nil {
		return d, err
	}
	if d.Env, err = containerEnv(w, u.paths); err != nil {
		return d, err
	}
	if err := u.host.guests.addVMSettings(w, &d); err != nil {
		return d, err
	}
	if d.Resource.Mounts, err = u.prepareMounts(ctx, w, image); err != nil {
		return d, err
	}
	d.OwnedSources = u.ownedSources(d.Resource.Mounts)
	if d.Resource.Mounts, err = u.withGateMount(w, d.Resource.Mounts); err != nil {
		return d, err
	}
	check, err := json.Marshal(u.host.imageHealthcheck(ctx, w, image))
	module, id, _ := strings.Cut(w.ID, "/")
	d.NoModuleAlias = slices.ContainsFunc(u.resources, func(other DesiredResource) bool {
		return other.Type == schema.TypeContainer && (other.ID == module+"/"+module || other.Hostname == module || slices.Contains(other.Aliases, module))
	})
	if w.Hostname == module {
		d.NoModuleAlias = false // keep the module's name as a network alias, because not every engine resolves container hostnames
	}
	d.Labels = map[string]string{}
	maps.Copy(d.Labels, w.Labels)
	maps.Copy(d.Labels, u.host.ownerLabels())
	maps.Copy(d.Labels, map[string]string{
		engine.LabelModule: module, engine.LabelID: id,
		engine.LabelSpec: w.Spec, engine.LabelRestart: cmp.Or(d.Resource.Restart, "always"),
		engine.LabelEpoch:       strconv.FormatInt(u.declaration.Epoch, 10),
		engine.LabelGeneration:  strconv.FormatInt(u.declaration.Generation, 10),
		engine.LabelHealthcheck: string(check),
	})
	return d, err
}

// prepareMounts creates the volumes, directories and files that a container mounts. The returned mounts use
// the actual paths on this machine and the container engine's volume names.
func (u *moduleUpdate) prepareMounts(ctx context.Context, w DesiredResource, image engine.Image) ([]schema.Mount, error) {
	mounts := slices.Concat(w.Mounts, imageVolumeMounts(w.Resource, image))
	for i, m := range mounts {
		var err error
		switch {
		case m.Volume != "":
			mounts[i].Volume, err = u.host.volumeStore.ensureVolume(ctx, schema.ModuleOf(w.ID), m.Volume)
		case m.Source == certificateDir && m.ReadOnly && u.paths.resolvePath(m.Source) == m.Source && !usesOwnCertificateFile(w.Resource, m):
			mounts[i] = mountCertificateBundle(m, otherCertificateBundles)
		default:
			mounts[i].Source = u.paths.resolvePath(m.Source)
			if _, missing := os.Lstat(mounts[i].Source); m.Create && missing != nil {
				err = os.MkdirAll(mounts[i].Source, 0o755)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("prepare container mount %s: %w", m.Target, err)
		}
	}
	fileMounts, err := u.host.containerFiles.writeContainerFiles(w)
	return append(mounts, fileMounts...), err
}
