package host

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// A renamed volume keeps its name in the engine and all of its earlier names. Nothing is copied, so the running
// container loses no write, and a rollback across the rename mounts the same data.

func (vs *volumeStore) addVolumeName(ctx context.Context, in command.NameVolumeIn) error {
	if err := vs.bindDirectory(ctx, in.Module, in.Existing); err != nil {
		return err
	}
	volumes, err := vs.listVolumes(ctx, nil)
	if err != nil {
		return err
	}
	var engineName string
	for name, v := range volumes {
		switch {
		case v.Module != in.Module:
		case v.HasName(in.Existing):
			engineName = name
		case v.HasName(in.Name):
			return command.Refuse(command.Refused, "module %s already has another volume %s on node %s", in.Module, in.Name, vs.cfg.Node)
		}
	}
	if engineName == "" {
		return command.Refuse(command.NotRunning, "module %s has no volume %s on node %s", in.Module, in.Existing, vs.cfg.Node)
	}
	if err := vs.directories().link(in.Name, volumes[engineName]); err != nil {
		return err
	}
	if err := vs.adopted.lastMounted.updateAndSaveNames(func(names map[string]string) { names[engineName] = volumes[engineName].Name }); err != nil {
		return err
	}
	return vs.adopted.updateAndSaveNames(func(names map[string]string) {
		names[in.Module+"/"+in.Existing], names[in.Module+"/"+in.Name] = engineName, engineName
	})
}

// setVolumeNames fills in the module and names of a volume from its keys in [adoptedVolumes]. Backups store a volume
// under v.Name, so that is the name that was last mounted.
func (vs *volumeStore) setVolumeNames(v *schema.Volume, engineName string, keys []string, containers []engine.Container) {
	var names []string
	for _, key := range keys {
		v.Module, v.Name, _ = strings.Cut(key, "/")
		names = append(names, v.Name)
	}
	if len(names) == 1 {
		return
	}
	mounted := vs.mountedVolumeName(engineName, containers)
	err := vs.adopted.lastMounted.updateAndSaveNames(func(last map[string]string) {
		if slices.Contains(names, mounted) {
			last[engineName] = mounted
		}
		if slices.Contains(names, last[engineName]) {
			v.Name = last[engineName]
		}
	})
	if err != nil {
		vs.log.Warn("failed to save a volume's name", "module", v.Module, "volume", v.Name, "error", err)
	}
	v.OtherNames = new(slices.DeleteFunc(names, func(name string) bool { return name == v.Name }))
}

// mountedVolumeName returns the name under which the last working version of a container mounts a volume, or "".
func (vs *volumeStore) mountedVolumeName(engineName string, containers []engine.Container) (name string) {
	for _, c := range containers {
		working := vs.releases.findResource(c.Resource())
		for _, m := range c.Mounts {
			if working.Spec != c.Labels[engine.LabelSpec] {
				continue
			}
			if m.Volume != engineName {
				name = max(name, vs.mountedDirectoryName(engineName, working.Resource, m.Target))
				continue
			}
			own := imageVolumeName(c.Resource(), m.Target)
			if kept := written.VolumeName(copies.Original(c.Labels[engine.LabelID]), layer.PathOf(m)); vs.adopted.all()[c.Labels[engine.LabelModule]+"/"+kept] == engineName {
				own = kept
			}
			for _, shared := range schema.PathRulesOf(c.Labels).Shared {
				if vs.adopted.all()[c.Labels[engine.LabelModule]+"/"+shared] == engineName {
					own = shared
				}
			}
			for _, declared := range working.Resource.Mounts {
				if strings.TrimSuffix(declared.Target, "/") == m.Target {
					own = declared.Volume
				}
			}
			name = max(name, own) // the order of containers varies
		}
	}
	return name
}

// mountedDirectoryName returns the name of the project directory through which r gets a volume at target, or "".
func (vs *volumeStore) mountedDirectoryName(engineName string, r schema.Resource, target string) string {
	module := schema.ModuleOf(r.ID)
	for _, m := range r.Mounts {
		if name := projectdir.Name(module, m.Source); name != "" && path.Clean(m.Target) == target && vs.adopted.all()[module+"/"+name] == engineName {
			return name
		}
	}
	return ""
}

// forget drops all names of a deleted volume.
func (a *adoptedVolumes) forget(engineName string) error {
	return errors.Join(
		a.updateAndSaveNames(func(names map[string]string) {
			maps.DeleteFunc(names, func(_, target string) bool { return target == engineName })
		}),
		a.lastMounted.updateAndSaveNames(func(names map[string]string) { delete(names, engineName) }),
	)
}
