package composefile

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// VolumesFrom is one entry of a service's volumes_from. The expansion shares only the mounts that the file declares, because it
// cannot see the images.
type VolumesFrom struct {
	Service, Source string // as in the file
	Artifact        string // the image of Source
	targets         []string
}

// Check returns an error if the service would lack one of the paths that the source's image declares with VOLUME.
func (v VolumesFrom) Check(imageVolumes []string) error {
	for _, volume := range imageVolumes {
		if !slices.Contains(v.targets, volume) {
			return fmt.Errorf("services.%s.volumes_from: it would lack %s, which only the image of %s declares; "+
				"mount a named volume there in services.%[3]s.volumes", v.Service, volume, v.Source)
		}
	}
	return nil
}

// listVolumesFrom returns the entries of all services. The caller must have converted them.
func (c *converter) listVolumesFrom() (entries []VolumesFrom) {
	for _, s := range c.services {
		for _, from := range s.VolumesFrom {
			entry := VolumesFrom{Service: s.Name}
			entry.Source, _, _ = strings.Cut(from, ":")
			id := c.serviceResourceID(entry.Source)
			i := slices.IndexFunc(c.module.Resources, func(r schema.Resource) bool { return r.ID == id })
			if i < 0 {
				continue // an error has been recorded
			}
			entry.Artifact = c.module.Resources[i].Artifact
			for _, m := range c.serviceMounts(s, c.serviceResourceID(s.Name)) {
				entry.targets = append(entry.targets, path.Clean(m.Target))
			}
			entries = append(entries, entry)
		}
	}
	return entries
}
