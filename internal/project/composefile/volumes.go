package composefile

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// mount is one entry of a Compose service's "volumes" list, with the resource ID of the container that
// declares it.
type mount struct {
	types.ServiceVolumeConfig
	owner string
}

// serviceMounts returns a service's mounts, including those inherited through volumes_from. A named volume
// with the driver option o=bind is returned as a bind mount.
func (c *converter) serviceMounts(s types.ServiceConfig, containerID string) []mount {
	key := [2]string{s.Name, containerID}
	mounts, known := c.mounts[key]
	if known { // volumes_from can reach a service by exponentially many paths
		return mounts
	}
	c.mounts[key] = nil // a service named "container" reaches itself through "container:NAME"
	add := func(m mount) {
		mounts = append(slices.DeleteFunc(mounts, func(earlier mount) bool { return earlier.Target == m.Target }), m)
	}
	for _, from := range s.VolumesFrom {
		where := "services." + s.Name + ".volumes_from"
		name, mode, _ := strings.Cut(from, ":")
		inherited := c.serviceMounts(c.Services[name], c.serviceResourceID(name))
		if len(inherited) == 0 {
			c.addError(where, "the file does not declare the volumes of %s, so their data would be missing; mount a named volume in both containers", from)
		}
		if c.source == nil { // only a build can check [VolumesFrom]
			c.addError(where, "not supported by an import, which cannot see the volumes that an image declares; "+
				"mount named volumes in both services, or use mesh launch")
		}
		for _, m := range inherited {
			m.ReadOnly = m.ReadOnly || mode == "ro"
			add(m)
		}
	}
	for _, v := range s.Volumes {
		options := c.Volumes[v.Source].DriverOpts
		if flags := strings.Split(options["o"], ","); v.Type == types.VolumeTypeVolume && slices.Contains(flags, "bind") {
			v.Type, v.Source, v.ReadOnly = types.VolumeTypeBind, absolutePath(c.dir, options["device"]), v.ReadOnly || slices.Contains(flags, "ro")
		}
		add(mount{v, containerID})
	}
	c.mounts[key] = mounts
	return mounts
}

func (c *containerConverter) convertServiceMounts(ctx context.Context) {
	c.resource.Tmpfs = escapeReferences(c.service.Tmpfs)
	mounts := c.serviceMounts(c.service, c.resource.ID)
	if c.source != nil {
		mounts = c.withNestedMounts(mounts)
	}
	for _, m := range mounts {
		letter := c.volumeMistakenForDrive(m)
		m.Target = escapedAbsolutePath(m.Target)
		switch {
		case letter != "":
			c.addError(c.keyPath("volumes"), "Compose reads %s: as a Windows drive, so the data would not be on a volume; "+
				"use a volume with a longer name, and a Linux path as the target", letter)
		case m.Volume != nil && m.Volume.Subpath != "":
			c.addError(c.keyPath("volumes.volume.subpath"), "not supported, and %s would show other data without it; use a separate volume", m.Target)
		case m.Type == types.VolumeTypeVolume:
			c.importVolume(m)
		case m.Type == types.VolumeTypeBind && c.source != nil:
			c.expandBind(m.ServiceVolumeConfig, mounts)
		case m.Type == types.VolumeTypeBind:
			c.importBind(ctx, m.ServiceVolumeConfig, schema.ContainerFile{Target: m.Target})
		case m.Type == types.VolumeTypeTmpfs:
			c.resource.Tmpfs = append(c.resource.Tmpfs, formatTmpfsMount(m.ServiceVolumeConfig))
		default:
			c.addError(c.keyPath("volumes.type"), "%s is not supported, so the data at %s would be missing; use a volume or a bind mount", m.Type, m.Target)
		}
	}
}

// volumeMistakenForDrive returns the volume's name if the mount was written as "d:/data", and otherwise "".
// compose-go reads that as one Windows path: the target, or the source if options follow.
func (c *converter) volumeMistakenForDrive(m mount) string {
	name, _, found := strings.Cut(cmp.Or(m.Source, m.Target), ":")
	if _, declared := c.Volumes[name]; found && len(name) == 1 && (declared || m.Source == "") {
		return name
	}
	return ""
}

var validVolume = regexp.MustCompile(`^[A-Za-z0-9][\w.-]{0,57}$`)

func (c *containerConverter) importVolume(m mount) {
	key, name, disposable := m.owner+m.Target, m.Source, false
	if m.Source != "" {
		key, disposable = c.Volumes[m.Source].Name, c.checkVolume(m.Source)
	}
	if !validVolume.MatchString(name) {
		name = slugify(cmp.Or(name, key))
	}
	name = c.volumeNames.uniqueName(key, name)
	c.resource.Mounts = append(c.resource.Mounts, schema.Mount{Volume: name, Target: m.Target, ReadOnly: m.ReadOnly, Disposable: disposable})
}

// checkVolume records an import error if importing a named volume would replace its data with an empty
// volume. That applies to external volumes, and to those with a custom driver or driver options.
//
// A tmpfs volume has no data to lose, so it is accepted and reported as disposable.
func (c *converter) checkVolume(key string) (disposable bool) {
	const remedy = "an empty volume would replace its data; mount the data on the node and use that path, or remove this key to start empty"
	switch v, where := c.Volumes[key], "volumes."+key; {
	case bool(v.External):
		c.addError(where+".external", remedy)
	case v.Driver != "" && v.Driver != "local":
		c.addError(where+".driver", remedy)
	case v.DriverOpts["type"] == "tmpfs":
		c.reportDroppedKey(where+".driver_opts", "not imported: it becomes a disposable volume on disk")
		return true
	case len(v.DriverOpts) > 0:
		c.addError(where+".driver_opts", remedy)
	case v.Name != c.Name+"_"+key:
		c.addDecision(where+".name", "not imported: the module gets its own volume, without the data of an existing %s", v.Name)
	}
	return false
}

func formatTmpfsMount(v types.ServiceVolumeConfig) string {
	var options []string
	if v.ReadOnly {
		options = append(options, "ro")
	}
	if v.Tmpfs != nil && v.Tmpfs.Size > 0 {
		options = append(options, fmt.Sprintf("size=%d", v.Tmpfs.Size))
	}
	if v.Tmpfs != nil && v.Tmpfs.Mode != 0 {
		options = append(options, fmt.Sprintf("mode=%o", v.Tmpfs.Mode))
	}
	return strings.TrimSuffix(v.Target+":"+strings.Join(options, ","), ":")
}
