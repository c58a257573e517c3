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

	"github.com/mesh-control/mesh/internal/protocol/process"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// createContainer creates a container with its volumes and files, and does not start it.
func (u *moduleUpdate) createContainer(ctx context.Context, w DesiredResource) (string, error) {
	// The image was pulled earlier, but it may have been pruned while the host waited for other resources.
	if err := u.pullImageIfMissing(ctx, w); err != nil {
		return "", err
	}
	handover, err := u.startHandover(ctx, w)
	if err != nil {
		return "", err
	}
	if err := handover.checkCopies(ctx); err != nil {
		return "", err
	}
	sharing, err := u.shareKeptPaths(ctx, handover)
	if err != nil {
		return "", err
	}
	id, err := u.createWithFiles(ctx, handover, true)
	if errors.Is(err, errNotInherited) && !engine.Unreachable(err) {
		u.log.Warn("continuing without the data outside volumes, which goes into a restore point", "resource", w.ID, "error", err)
		if err := u.engine.Remove(ctx, id); err != nil {
			return "", err
		}
		id, err = u.createWithFiles(ctx, handover, false)
	}
	if err != nil {
		return "", err
	}
	if err := sharing.addLinks(ctx, id); err != nil {
		return "", err
	}
	if err := u.containerFiles.chownContainerFiles(ctx, w, id); err != nil {
		return "", err
	}
	u.warn(handover.describeHidden())
	u.warn(strings.Join(handover.notes, "; "))
	if len(w.Mounts) == 0 || !slices.ContainsFunc(u.resources, isPrivateSecretFileWithoutOwner) {
		return id, nil
	}
	containers, err := u.listContainers(ctx)
	if err != nil {
		return "", err
	}
	return id, u.pathWriter.grantContainersSecretAccess(ctx, u.modulePlan, containers)
}

// createWithFiles also returns the container's ID with [errNotInherited].
func (u *moduleUpdate) createWithFiles(ctx context.Context, handover *fileHandover, inherit bool) (string, error) {
	definition, err := u.factory.containerDefinition(ctx, u.modulePlan, handover.w)
	if err != nil {
		return "", err
	}
	id, err := u.engine.Create(ctx, definition)
	if errors.Is(err, engine.ErrNotFound) && u.pullImageIfMissing(ctx, handover.w) == nil { // the image or the container's new network was just pruned, so retry once
		id, err = u.engine.Create(ctx, definition)
	}
	if err != nil {
		return "", err
	}
	if err := handover.finish(ctx, id); err != nil {
		return "", err
	}
	return id, handover.inherit(ctx, id, inherit)
}

// containerFactory prepares the containers of updates and of jobs.
type containerFactory struct {
	*environment
	containerFiles *containerFileStore
	gate           *dataGate
	guests         *guestAccess
	node           *nodeState
	releases       *lastGoodStore
	store          *artifactStore
	volumeStore    *volumeStore
	written        *writtenFiles
}

// containerDefinition converts a declared container into an [engine.Definition], with the image name,
// networks, environment and mounts resolved for this machine.
func (f *containerFactory) containerDefinition(ctx context.Context, p *modulePlan, w DesiredResource) (engine.Definition, error) {
	expanded, err := w.expandCommands()
	if err != nil {
		return engine.Definition{}, err
	}
	d := engine.Definition{
		Name: engine.NextName(f.cfg.Node, w.ID), Image: f.store.engineImageName(w.Image), Resource: expanded,
		Maker: f.ownerLabels(), Networks: map[string]string{}, OOMScore: oomScore(schema.ModuleOf(w.ID)),
	}
	for _, name := range w.Networks {
		d.Networks[name] = f.engineNetworkName(name)
	}
	if w.RunOnce {
		d.Resource.Restart = "no"
	}
	image, err := f.engine.InspectImage(ctx, d.Image)
	if err != nil {
		return d, err
	}
	if d.Env, err = containerEnv(w, p.paths); err != nil {
		return d, err
	}
	if err := f.guests.addVMSettings(w, &d); err != nil {
		return d, err
	}
	if d.Resource.Mounts, err = f.prepareMounts(ctx, p, w, image); err != nil {
		return d, err
	}
	d.OwnedSources = p.ownedSources(d.Resource.Mounts)
	if d.Resource.Mounts, err = f.withGateMount(p, w, d.Resource.Mounts); err != nil {
		return d, err
	}
	check, err := json.Marshal(f.imageHealthcheck(ctx, w, image))
	if err != nil {
		return engine.Definition{}, err
	}
	module, id, _ := strings.Cut(w.ID, "/")
	d.NoModuleAlias = !p.getsModuleAlias(w)
	d.Supervised = process.Supervised(expanded, image.Entrypoint)
	d.Labels = map[string]string{}
	maps.Copy(d.Labels, w.Labels)
	maps.Copy(d.Labels, f.ownerLabels())
	maps.Copy(d.Labels, map[string]string{
		engine.LabelModule: module, engine.LabelID: id,
		engine.LabelSpec: w.Spec, engine.LabelRestart: cmp.Or(d.Resource.Restart, "always"),
		engine.LabelEpoch:       strconv.FormatInt(p.declaration.Epoch, 10),
		engine.LabelGeneration:  strconv.FormatInt(p.declaration.Generation, 10),
		engine.LabelHealthcheck: string(check),
	})
	return d, nil
}

// getsModuleAlias reports whether the module's name resolves to a container on its networks.
func (p *modulePlan) getsModuleAlias(w DesiredResource) bool {
	module := schema.ModuleOf(w.ID)
	if w.Hostname == module { // not every engine resolves container hostnames
		return true
	}
	isTaken := slices.ContainsFunc(p.resources, func(other DesiredResource) bool {
		return other.Type == schema.TypeContainer && (other.ID == module+"/"+module || other.Hostname == module || slices.Contains(other.Aliases, module))
	})
	return !isTaken && !process.IsWorker(w.Resource)
}

// prepareMounts creates the volumes, directories and files that a container mounts. The returned mounts use
// the actual paths on this machine and the container engine's volume names.
func (f *containerFactory) prepareMounts(ctx context.Context, p *modulePlan, w DesiredResource, image engine.Image) ([]schema.Mount, error) {
	mounts := slices.Concat(w.Mounts, imageVolumeMounts(w.Resource, image))
	for i, m := range mounts {
		var err error
		switch {
		case m.Volume != "":
			mounts[i].Volume, err = f.volumeStore.ensureVolume(ctx, schema.ModuleOf(w.ID), m.Volume)
		case m.Source == certificateDir && m.ReadOnly && p.paths.resolvePath(m.Source) == m.Source && !usesOwnCertificateFile(w.Resource, m):
			mounts[i] = mountCertificateBundle(m, otherCertificateBundles)
		default:
			mounts[i].Source = p.paths.resolvePath(m.Source)
			if _, missing := os.Lstat(mounts[i].Source); m.Create && missing != nil {
				err = os.MkdirAll(mounts[i].Source, 0o755)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("prepare container mount %s: %w", m.Target, err)
		}
	}
	fileMounts, err := f.containerFiles.writeContainerFiles(w)
	return append(mounts, fileMounts...), err
}
