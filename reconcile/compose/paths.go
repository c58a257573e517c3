package compose

import (
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/workerpaths"
	"github.com/mesh-control/mesh/schema"
)

// addPathRules labels a module's containers with their rules. A job or a worker gets the kept paths of the container with its image.
func (c *composer) addPathRules(module string, resources []schema.Resource) {
	if len(c.input.Mesh.PathRules[module]) == 0 {
		return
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
		rules.Shared = workerpaths.Offered(r, resources, c.input.Mesh.PathRules[module])
		switch {
		case r.Type == schema.TypeJob && owner >= 0:
			rules = schema.PathRules{Container: path.Base(resources[owner].ID), Discard: byContainer[resources[owner].ID].Discard}
		case r.Type != schema.TypeContainer || (!found && len(rules.Shared) == 0):
			continue
		}
		resources[i].Labels = map[string]string{}
		maps.Copy(resources[i].Labels, r.Labels)
		resources[i].Labels[schema.LabelPaths] = rules.String()
	}
}

// DescribeWritten returns a line for each path, followed by the commands that keep and discard each.
func DescribeWritten(paths []api.WrittenPath) (lines []string) {
	var hints []string
	for _, p := range paths {
		lines = append(lines, fmt.Sprintf("%s in %s on %s: %s, %s", p.Path, p.Resource, p.Node, describeContent(p), units.HumanSize(float64(p.Bytes))))
		subject := "it"
		if slices.ContainsFunc(paths, func(other api.WrittenPath) bool { return other.Path != p.Path }) {
			subject = p.Path
		}
		arguments := QuoteGrant(copies.Original(p.Resource)) + " " + QuoteGrant(p.Path)
		keep := "to keep " + subject + ": mesh volume add " + arguments
		if slices.Contains(hints, keep) { // for another replica or copy
			continue
		}
		hints = append(hints, keep)
		if !p.Startup || p.Storable {
			hints = append(hints, "to discard it from now on: mesh volume discard "+arguments)
		}
	}
	return append(lines, hints...)
}

func describeContent(p api.WrittenPath) string {
	switch {
	case p.Startup && p.Storable:
		return "a key from the start-up"
	case p.Startup:
		return "possibly a key from the start-up"
	case p.Database:
		return "a database"
	case p.Files == 1:
		return "1 file"
	}
	return fmt.Sprintf("%d files", p.Files)
}
