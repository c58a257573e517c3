package releases

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// refusedGrant returns why the provider of a step refused a login that the release needs, or "".
func (r *release) refusedGrant(s step, report schema.Report) string {
	if s.Kind != api.StepProvider {
		return ""
	}
	consumers := slices.Clone(r.locks)
	for _, id := range s.Grants {
		grant, _ := schema.ParseGrantID(id)
		consumers = append(consumers, grant.Consumer)
	}
	refused := report.RefusedGrants(s.Module)
	for _, consumer := range consumers {
		if cause := refused[consumer]; cause != "" {
			return cause
		}
	}
	return ""
}
