package status

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// suspectModules returns the modules whose replicas may fail, and those that failed before. It errs towards listing too
// many, because only [assess] judges. Assessing every module of 1,000 nodes would take a second and 100 MB.
func suspectModules(ctx context.Context, c *extension.Context) ([]string, error) {
	var modules, nodes []string
	err := c.Store.QueryRow(ctx, `
WITH suspect AS (
  SELECT n.name FROM mesh.nodes n LEFT JOIN mesh.reports r ON r.node = n.name
  WHERE r.node IS NULL OR r.received_at < $1 OR r.outcome NOT IN ('applied', '') OR `+inventory.ClonesColumn()+` IS NOT NULL
    OR r.body @? '$ ? (@.refused > 0 || exists(@.inventory.unsaved) || exists(@.inventory.`+errorrate.InventoryKey+`.*.outage)
      || exists(@.resources[*] ? (@.phase == "failing" || @.phase == "failed" || @.message != "")))')
SELECT ARRAY(SELECT module FROM mesh.failing_modules UNION SELECT module FROM mesh.assignments JOIN suspect ON node = name),
  ARRAY(SELECT name FROM suspect)`,
		c.Clock.Now().Add(-api.UnreachableAfter)).Scan(&modules, &nodes)
	if err != nil {
		return nil, fmt.Errorf("list the nodes that report problems: %w", err)
	}
	scheduled, err := capacity.ScheduledReplicas(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	for _, replica := range scheduled {
		if replica.Node == "" {
			modules = append(modules, replica.Module)
		}
	}
	if len(nodes) == 0 {
		return distinctNonEmpty(modules), nil
	}
	observed, err := delivery.Observe(ctx, c.Store, delivery.NodeFilter{Names: nodes}, c.Clock.Now())
	if err != nil {
		return nil, err
	}
	for _, node := range observed { // a module may still run where it is no longer assigned
		for _, on := range node.Modules {
			modules = append(modules, on.Module)
		}
	}
	return distinctNonEmpty(modules), nil
}
