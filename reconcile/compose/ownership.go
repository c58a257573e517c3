package compose

import (
	"cmp"
	"fmt"
	"path"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// pathAndPortOwners tracks which resource uses each path and published port on a node. Only one resource may
// use each, and no resource may be inside the directory of an unpacked archive.
type pathAndPortOwners struct {
	owned []ownedPath
	ports map[schema.Port]string // ID of the resource that publishes each port
}

type ownedPath struct {
	path, id, module string
	archive          bool
}

func (p *pathAndPortOwners) addResource(module string, resource schema.Resource) {
	for _, port := range resource.Ports {
		if p.ports == nil {
			p.ports = map[schema.Port]string{}
		}
		p.ports[port.Published()] = resource.ID
	}
	if occupiesFilesystemPath(resource) {
		p.owned = append(p.owned, ownedPath{path.Clean(resource.Path), resource.ID, module, resource.Type == schema.TypeArchive})
	}
}

func occupiesFilesystemPath(resource schema.Resource) bool {
	switch resource.Type {
	case schema.TypeDirectory, schema.TypeFile, schema.TypeArchive:
		return resource.Path != ""
	}
	return false
}

// findConflicts reports collisions involving the module's file paths or published ports. A collision found
// here blocks only this module. If a duplicate port reached the host, the host would reject the node's whole
// declaration.
func (p *pathAndPortOwners) findConflicts(module string, resources []schema.Resource) []api.Blocked {
	var blocked []api.Blocked
	ownPorts := map[schema.Port]string{} // settings can give two of the module's ports the same number
	tentative := pathAndPortOwners{owned: p.owned[:len(p.owned):len(p.owned)]}
	for _, resource := range resources {
		for _, port := range resource.Ports {
			port = port.Published()
			if holder := cmp.Or(p.ports[port], ownPorts[port]); holder != "" {
				blocked = append(blocked, api.Blocked{
					Module: module, Reason: ClaimHeld,
					Message: fmt.Sprintf("resource %s publishes port %d/%s, which %s already uses", resource.ID, port.Host, port.Protocol, holder),
					Remedy:  "change one of the host ports, in its setting or in module.json",
				})
			}
			ownPorts[port] = resource.ID
		}
		if !occupiesFilesystemPath(resource) {
			continue
		}
		at := path.Clean(resource.Path)
		for _, other := range tentative.owned {
			insideOther := other.archive && isInsideDirectory(at, other.path)
			containsOther := resource.Type == schema.TypeArchive && isInsideDirectory(other.path, at)
			if at == other.path || insideOther || containsOther {
				blocked = append(blocked, api.Blocked{
					Module: module, Reason: PathConflict,
					Message: fmt.Sprintf("resource %s at %s conflicts with %s at %s", resource.ID, at, other.id, other.path),
					Remedy:  "change one of the paths in module.json, then build and push",
				})
			}
		}
		tentative.addResource(module, resource)
	}
	return blocked
}

// isInsideDirectory reports whether filePath lies strictly below directory.
func isInsideDirectory(filePath, directory string) bool {
	return strings.HasPrefix(filePath, strings.TrimSuffix(directory, "/")+"/")
}
