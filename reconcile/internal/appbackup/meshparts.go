package appbackup

import (
	"slices"

	"github.com/mesh-control/mesh/internal/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// recoverySteps returns the steps that add to the mesh's own backup what a recovery needs. node saves the state, and they follow
// that, so they include everything that it refers to. If one fails, the run fails but records the other parts.
func (p *planner) recoverySteps(node string) (steps []step) {
	add := func(node string, names ...string) {
		supports := func(n compose.Node) bool {
			return n.Name == node && slices.Contains(n.Capabilities, command.CapabilityRestorePoints)
		}
		s := step{Action: command.BackupSave.Name, Node: node, Optional: true}
		for _, name := range names {
			s.Parts = append(s.Parts, api.BackupPart{Kind: api.PartMesh, Name: name, Node: node})
		}
		if slices.ContainsFunc(p.mesh.Nodes, supports) {
			steps = append(steps, s)
		}
	}
	add(node, recovery.PartImages)
	add(p.catalogueNode(), recovery.PartCredentials, recovery.PartRepositories)
	return steps
}

// catalogueNode returns a reachable node with the catalogue, or "". A mesh with several hosts no repositories.
func (p *planner) catalogueNode() string {
	for _, node := range append([]string{p.settings.Node}, p.assigned["catalogue"]...) {
		if _, deployed := p.deployed["catalogue"][node]; deployed && p.checkNodes(node) == nil {
			return node
		}
	}
	return ""
}

func hasMeshPart(parts []api.BackupPart, name string) bool {
	return slices.ContainsFunc(parts, func(part api.BackupPart) bool { return part.Kind == api.PartMesh && part.Name == name })
}

// describeMeshGaps warns about a backup of the mesh from which the modules cannot be recovered.
func (r *run) describeMeshGaps() string {
	if r.Module != api.MeshBackups || hasMeshPart(r.Saved, recovery.PartImages) {
		return ""
	}
	node := r.Plan[0].Node
	return "it lacks the images, repositories and git credentials, because mesh-host on " + node + " is too old; " + compose.UpgradeHost(node) + " upgrades it"
}
