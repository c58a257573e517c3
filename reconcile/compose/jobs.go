package compose

import (
	"fmt"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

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
				Remedy: fmt.Sprintf("mesh assign %s --node %s --set …", module, c.node.Name),
			})
		}
	}
	return blocked
}
