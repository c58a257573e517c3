package moduleversion

import (
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// History holds a removed module's releases, and what a rollback to them needs.
type History struct {
	Releases  []Release                   `json:"releases"`  // oldest first
	Manifests map[string]schema.Manifest  `json:"manifests"` // by digest
	Configs   map[int]map[string]Variable `json:"configs"`   // by the revision that the releases name
}

// Release is a finished release, and the module's version on each node before and after it.
type Release struct {
	Status api.Release              `json:"status"`
	Before map[string]parts.Version `json:"before"`
	After  map[string]parts.Version `json:"after"`
}

// EachVersion calls edit for the versions of all releases, oldest first.
func (h *History) EachVersion(edit func(*parts.Version)) {
	for _, release := range h.Releases {
		for _, byNode := range []map[string]parts.Version{release.Before, release.After} {
			for node, version := range byNode {
				edit(&version)
				byNode[node] = version
			}
		}
	}
}
