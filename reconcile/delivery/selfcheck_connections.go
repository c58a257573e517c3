package delivery

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/protocol/connlimits"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// connectionFindings names the modules whose databases on the node are at or near their connection limit.
func (f nodeStatus) connectionFindings() (findings []api.Finding) {
	var byProvider map[string][]connlimits.Database
	if json.Unmarshal(f.report.Inventory[connlimits.InventoryKey], &byProvider) != nil {
		return nil
	}
	for _, provider := range slices.Sorted(maps.Keys(byProvider)) {
		for _, d := range byProvider[provider] {
			message := fmt.Sprintf("%s uses %d of the %d connections that its database %s may have on %s@%s",
				d.Module, d.Used, d.Limit, d.Name, provider, f.Name)
			setting := "database_connections"
			if d.Lowered {
				message, setting = message+", which is nearly full", "max_connections"
			}
			findings = append(findings, api.Finding{
				Check: "databases.connections", Severity: extension.SeverityWarning, Message: message,
				Fix: fmt.Sprintf("fix the leak or shrink the pool, and run mesh restart %s; or allow more: %s --set %s=N", d.Module, hint.Apply(provider), setting),
			})
		}
	}
	return findings
}
