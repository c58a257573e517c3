package compose

import (
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// CheckSchedules returns the reasons for the first assignment of the modules whose settings make a job's schedule invalid.
func CheckSchedules(mesh Mesh, modules []string) []api.Blocked {
	mesh = mesh.Indexed()
	for _, a := range mesh.Assignments {
		manifest, _ := mesh.Manifest(a)
		scheduled := slices.ContainsFunc(manifest.Document.Resources, func(r schema.Resource) bool { return r.Schedule != "" })
		if !scheduled || !slices.Contains(modules, a.Module) {
			continue
		}
		c := newComposer(Input{Mesh: mesh, Node: a.Node})
		jobs := c.expandFields(a, func(r schema.Resource) schema.Resource {
			return schema.Resource{ID: a.Module + "/" + r.ID, Schedule: r.Schedule, TimeZone: r.TimeZone}
		})
		if blocked := c.checkSchedules(a.Module, jobs); len(blocked) > 0 {
			return blocked
		}
	}
	return nil
}

// checkSchedules holds back a module whose settings have made a job's schedule or time zone invalid.
func (c *composer) checkSchedules(module string, resources []schema.Resource) []api.Blocked {
	var blocked []api.Blocked
	for _, job := range resources {
		if job.Schedule == "" {
			continue
		}
		if _, err := schema.ParseSchedule(job.Schedule, job.TimeZone); err != nil {
			blocked = append(blocked, api.Blocked{
				Module: module, Reason: SettingInvalid, Message: fmt.Sprintf("job %s: %v", job.ID, err),
				Remedy: fmt.Sprintf("mesh assign %s --node %s --set …", module, c.node.Name), Set: "…",
			})
		}
	}
	return blocked
}
