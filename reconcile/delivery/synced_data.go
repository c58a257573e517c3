package delivery

import (
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// syncedDataWarnings warns of each writable directory that a host would update without protecting its data.
func syncedDataWarnings(report schema.Report, before, after *schema.Declaration) (warnings []api.PlanWarning) {
	if before == nil || slices.Contains(report.Capabilities, mountdata.Capability) {
		return nil
	}
	for _, r := range after.Resources {
		isReplaced := func(old schema.Resource) bool { return old.SyncTo == r.SyncTo && old.Digest != r.Digest }
		if r.SyncTo != "" && slices.ContainsFunc(before.Resources, isReplaced) {
			warnings = append(warnings, api.PlanWarning{
				Module:  schema.ModuleOf(r.ID),
				Message: fmt.Sprintf("mesh-host on %s is too old to protect databases and other data in %s, and may overwrite or delete them", after.Node, r.SyncTo),
				Remedy:  "upgrade the host first: mesh deploy host",
			})
		}
	}
	return warnings
}
