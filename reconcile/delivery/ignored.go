package delivery

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// describeIgnoredSections returns a warning if a declaration sets top-level fields that no host reads, and ""
// otherwise. Hosts report such a declaration as applied, so the warning has to come from the controller.
func describeIgnoredSections(d schema.Declaration) string {
	var names []string
	if len(d.Instances) > 0 {
		names = append(names, "instances")
	}
	if len(d.Daemon) > 0 && string(d.Daemon) != "null" {
		names = append(names, "daemon")
	}
	if len(d.Host.Telemetry) > 0 {
		names = append(names, "host.telemetry")
	}
	for key := range d.Host.Access {
		if key != vm.AccessAuthorities {
			names = append(names, "host.access")
			break
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "a plugin sets declaration sections that mesh-host ignores: " + strings.Join(names, ", ")
}

// warnAboutIgnoredSections adds that warning to the applied pushes that have no other message.
func warnAboutIgnoredSections(ctx context.Context, q inventory.Queryer, pushes []api.NodePush) error {
	var nodes []string
	for _, push := range pushes {
		if push.State == api.NodeApplied && push.Message == "" {
			nodes = append(nodes, push.Node)
		}
	}
	sections, err := store.Value[map[string]schema.Declaration](ctx, q, "read the sections of pushed declarations", `
SELECT jsonb_object_agg(name, (body - '{modules,resources}'::text[]) #- '{host,config}') FROM unnest($1::text[]) name,
  LATERAL (SELECT body FROM mesh.declarations WHERE node = name ORDER BY epoch DESC, generation DESC LIMIT 1) d`, nodes)
	if err != nil {
		return err
	}
	for i, push := range pushes {
		if warning := describeIgnoredSections(sections[push.Node]); warning != "" {
			pushes[i].Message = "warning: " + warning
		}
	}
	return nil
}
