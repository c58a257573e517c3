package compose

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/copies"
	"github.com/mesh-control/mesh/schema"
)

// addPathRules labels a module's containers with their rules. A job gets the kept paths of the container with its image.
func (c *composer) addPathRules(module string, resources []schema.Resource) *api.Blocked {
	if len(c.input.Mesh.PathRules[module]) == 0 {
		return nil
	}
	byContainer := map[string]schema.PathRules{}
	for _, rule := range c.input.Mesh.PathRules[module] {
		rules := byContainer[module+"/"+rule.Container]
		if rule.Keep {
			rules.Keep = append(rules.Keep, rule.Path)
		} else {
			rules.Discard = append(rules.Discard, rule.Path)
		}
		byContainer[module+"/"+rule.Container] = rules
	}
	for i, r := range resources {
		rules, found := byContainer[r.ID]
		owner := slices.IndexFunc(resources, func(other schema.Resource) bool { return other.Image == r.Image && len(byContainer[other.ID].Keep) > 0 })
		switch {
		case r.Type == schema.TypeJob && owner >= 0:
			rules = schema.PathRules{Container: path.Base(resources[owner].ID), Discard: byContainer[resources[owner].ID].Discard}
		case r.Type != schema.TypeContainer || !found:
			continue
		case len(rules.Keep) > 0 && !slices.Contains(c.node.Capabilities, schema.CapabilityWrittenFiles):
			return &api.Blocked{
				Module: module, Reason: SchemaTooNew, Message: fmt.Sprintf("mesh-host on %s is too old to keep %s", c.node.Name, rules.Keep[0]),
				Remedy: "upgrade the host, then push again: " + UpgradeHost(c.node.Name),
			}
		}
		resources[i].Labels = map[string]string{}
		maps.Copy(resources[i].Labels, r.Labels)
		resources[i].Labels[schema.LabelPaths] = rules.String()
	}
	return nil
}

// DescribeWritten returns a line for each path, followed by the commands that keep and discard them all.
func DescribeWritten(paths []api.WrittenPath) (lines []string) {
	arguments := map[string][]string{}
	for _, p := range paths {
		content := fmt.Sprintf("%d files", p.Files)
		if p.Database {
			content = "a database"
		} else if p.Files == 1 {
			content = "1 file"
		}
		lines = append(lines, fmt.Sprintf("%s in %s on %s: %s, %s", p.Path, p.Resource, p.Node, content, units.HumanSize(float64(p.Bytes))))
		container := copies.Original(p.Resource)
		arguments[container] = append(arguments[container], QuoteGrant(p.Path))
	}
	commands := func(verb string) string {
		var all []string
		for _, resource := range slices.Sorted(maps.Keys(arguments)) {
			all = append(all, "mesh volume "+verb+" "+QuoteGrant(resource)+" "+strings.Join(sortedDistinct(slices.Clone(arguments[resource])), " "))
		}
		return strings.Join(all, " && ")
	}
	return append(lines, "to keep it: "+commands("add"), "to discard it from now on: "+commands("discard"))
}
