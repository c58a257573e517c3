package compose

import (
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// addCopies applies a module's counts to its checked resources, and gives every copy the routes of the first.
func (c *composer) addCopies(module string, resources []schema.Resource) ([]schema.Resource, []api.Blocked) {
	if blocked := c.checkCounts(module, resources); len(blocked) > 0 {
		return nil, blocked
	}
	counts := c.input.Mesh.Counts[module]
	resources = copies.Resize(resources, counts.Copies)
	for i := range resources {
		switch r := &resources[i]; {
		case r.Labels[schema.LabelCopyOf] == "":
			if slices.Contains(counts.Sharing, path.Base(r.ID)) && len(schema.PathRulesOf(r.Labels).Keep) > 0 {
				r.Labels = maps.Clone(r.Labels)
				r.Labels[copies.LabelShares] = "true"
			}
		case copies.IsAdded(r.ID):
			if c.usesPrivateAddress[copies.First(*r)] {
				c.usesPrivateAddress[r.ID] = true
			}
			if slices.Contains(counts.Sharing, r.Labels[schema.LabelCopyOf]) {
				r.Labels[copies.LabelShares] = "true"
			}
		case len(r.Routes) == 0 && !r.RunOnce:
			if first := slices.IndexFunc(resources, func(other schema.Resource) bool { return other.ID == copies.First(*r) }); first >= 0 {
				r.Routes = resources[first].Routes
				*r = c.connectToIngress(*r)
			}
		}
	}
	return resources, nil
}

// checkCounts runs for every composition, because a later build may add a port or a volume to a container that has copies.
func (c *composer) checkCounts(module string, resources []schema.Resource) (blocked []api.Blocked) {
	counts := c.input.Mesh.Counts[module]
	if len(counts.Copies) == 0 {
		return nil
	}
	declared := copies.Count(resources)
	for _, r := range resources {
		name := path.Base(r.ID)
		count, isSet := counts.Copies[name]
		block := func(reason, message, remedy string) {
			blocked = append(blocked, api.Blocked{Module: module, Reason: reason, Message: message, Remedy: remedy})
		}
		scale := func(count int) string { return fmt.Sprintf("mesh scale %s %s=%d", module, name, count) }
		switch {
		case !isSet || declared[name] == 0:
		case count == 0:
			if need := whyNeeded(r, resources, counts.Copies); need != "" {
				block(CountRefused, r.ID+" cannot have 0 copies: "+need, "keep one with "+scale(1)+", or run mesh stop "+module)
			}
		case count <= declared[name]:
		case len(r.Ports) > 0:
			block(CountRefused, fmt.Sprintf("%d copies of %s would share the host port %d", count, r.ID, r.Ports[0].Published().Host),
				"replace the port with a route, or stay at "+scale(declared[name]))
		case slices.Contains(r.Networks, "host"):
			block(CountRefused, fmt.Sprintf("%d copies of %s would share the host ports, because it uses the node's network", count, r.ID),
				"give it another network and a route, or stay at "+scale(declared[name]))
		case len(r.Devices) > 0:
			block(CountRefused, fmt.Sprintf("%d copies of %s would share the device %s", count, r.ID, r.Devices[0]), "stay at "+scale(declared[name]))
		case writablePath(r) != "" && !slices.Contains(counts.Sharing, name):
			message, remedy := copies.DescribeSharing(r.ID, count, writablePath(r))
			block(CountRefused, message, remedy)
		}
	}
	return blocked
}

// whyNeeded explains why a module cannot do without a container, or returns "".
func whyNeeded(container schema.Resource, resources []schema.Resource, counts map[string]int) string {
	remaining := slices.DeleteFunc(slices.Clone(resources), func(r schema.Resource) bool {
		count, isSet := counts[path.Base(copies.First(r))]
		return !isContainerOrService(r) || (isSet && count == 0)
	})
	switch dependent := slices.IndexFunc(remaining, func(r schema.Resource) bool { return slices.Contains(r.After, container.ID) }); {
	case len(container.Routes) > 0:
		return "it serves " + container.Routes[0].Host
	case dependent >= 0:
		return remaining[dependent].ID + " depends on it"
	case len(remaining) == 0:
		return "nothing else would run"
	}
	return ""
}

// writablePath returns a path at which a container stores data on its node, or "". It does not know the volumes of the image.
func writablePath(r schema.Resource) string {
	for _, m := range r.Mounts {
		if !m.ReadOnly {
			return m.Target
		}
	}
	if kept := schema.PathRulesOf(r.Labels).Keep; len(kept) > 0 {
		return kept[0]
	}
	return ""
}
