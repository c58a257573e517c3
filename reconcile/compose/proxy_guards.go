package compose

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// checkProxyGuards holds a Compose module back while a route would open pages that its project's own proxy restricts. It skips the
// releases that keep the deployed protections, because nothing may block a rollback or restore. A promotion has its own check.
func (c *composer) checkProxyGuards(a Assignment) []api.Blocked {
	mesh := c.input.Mesh
	manifest, _ := mesh.Manifest(a)
	built := manifest.Document.Compose
	set := mesh.protections()
	if built == nil || len(built.Guards) == 0 || set.KeepsDeployed || slices.Contains(mesh.Stopped, a.Module) {
		return nil
	}
	blocked := set.CheckProxyGuards(c.protectedModule(a), built.Guards)
	if blocked == nil {
		return nil
	}
	blocked.Reason = RouteInvalid
	return []api.Blocked{*blocked}
}
