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

// mount is an entry of volumes, with the id of the container that declares it.
type mount struct {
	types.ServiceVolumeConfig
	owner string
}

// mountsOf returns a service's mounts, including those of volumes_from. A volume that only wraps
// a host path is returned as a bind mount.
func (c *converter) mountsOf(s types.ServiceConfig, id string) []mount {
	var mounts []mount
	add := func(m mount) {
		mounts = append(slices.DeleteFunc(mounts, func(earlier mount) bool { return earlier.Target == m.Target }), m)
	}
	for _, from := range s.VolumesFrom {
		where := "services." + s.Name + ".volumes_from"
		name, mode, _ := strings.Cut(from, ":")
		inherited := c.mountsOf(c.Services[name], c.serviceID(name))
		if len(inherited) == 0 {
			c.fail(where, "the file does not declare the volumes of %s, so their data would be missing; mount a named volume in both containers", from)
		}
		c.note(where, "the mounts that %s declares are shared; a VOLUME that only its image declares is not", name)
		for _, m := range inherited {
			m.ReadOnly = m.ReadOnly || mode == "ro"
			add(m)
		}
	}
	for _, v := range s.Volumes {
		options := c.Volumes[v.Source].DriverOpts
		if flags := strings.Split(options["o"], ","); v.Type == types.VolumeTypeVolume && slices.Contains(flags, "bind") {
			v.Type, v.Source, v.ReadOnly = types.VolumeTypeBind, absolute(c.dir, options["device"]), v.ReadOnly || slices.Contains(flags, "ro")
		}
		add(mount{v, id})
	}
	return mounts
}

func (c *container) importMounts(ctx context.Context) {
	c.resource.Tmpfs = escapeReferences(c.service.Tmpfs)
	for _, m := range c.mountsOf(c.service, c.resource.ID) {
		m.Target = containerPath(m.Target)
		switch {
		case m.Volume != nil && m.Volume.Subpath != "":
			c.fail(c.keyPath("volumes.volume.subpath"), "not supported, and %s would show other data without it; use a separate volume", m.Target)
		case m.Type == types.VolumeTypeVolume:
			c.importVolume(m)
		case m.Type == types.VolumeTypeBind:
			c.importBind(ctx, m.ServiceVolumeConfig, schema.ContainerFile{Target: m.Target})
		case m.Type == types.VolumeTypeTmpfs:
			c.resource.Tmpfs = append(c.resource.Tmpfs, tmpfs(m.ServiceVolumeConfig))
		default:
			c.fail(c.keyPath("volumes.type"), "%s is not supported, so the data at %s would be missing; use a volume or a bind mount", m.Type, m.Target)
		}
	}
}

var validVolume = regexp.MustCompile(`^[A-Za-z0-9][\w.-]{0,57}$`)

func (c *container) importVolume(m mount) {
	key, name, disposable := m.owner+m.Target, m.Source, false
	if m.Source != "" {
		key, disposable = c.Volumes[m.Source].Name, c.checkVolume(m.Source)
	}
	if !validVolume.MatchString(name) {
		name = slug(cmp.Or(name, key))
	}
	name = c.volumeNames.assign(key, name)
	c.resource.Mounts = append(c.resource.Mounts, schema.Mount{Volume: name, Target: m.Target, ReadOnly: m.ReadOnly, Disposable: disposable})
}

// checkVolume refuses a volume whose data is elsewhere, and reports whether it is disposable.
func (c *converter) checkVolume(key string) bool {
	const remedy = "an empty volume would replace its data; mount the data on the node and use that path, or remove this key to start empty"
	switch v, where := c.Volumes[key], "volumes."+key; {
	case bool(v.External):
		c.fail(where+".external", remedy)
	case v.Driver != "" && v.Driver != "local":
		c.fail(where+".driver", remedy)
	case v.DriverOpts["type"] == "tmpfs":
		c.note(where+".driver_opts", "not imported: it becomes a disposable volume on disk")
		return true
	case len(v.DriverOpts) > 0:
		c.fail(where+".driver_opts", remedy)
	case v.Name != c.Name+"_"+key:
		c.note(where+".name", "not imported: the module gets its own volume, without the data of an existing %s", v.Name)
	}
	return false
}

func tmpfs(v types.ServiceVolumeConfig) string {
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
