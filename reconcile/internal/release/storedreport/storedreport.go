// Package storedreport prepares a node's stored report for comparison with its last push.
package storedreport

import "github.com/mesh-control/mesh/schema"

// BriefSQL selects the parts of the report r that plans, pushes and releases need. s is the node's state. It leaves out the
// resources' statuses if the node has simply applied its last push, and reports by module too.
const BriefSQL = `(
  SELECT coalesce(jsonb_set(body, '{inventory}', nullif(body->'inventory', 'null') - '{` + unplannedInventory + `}'::text[]), body)
  FROM (SELECT r.body - CASE WHEN (r.seen, r.applied, r.applied_hash, r.outcome) = (s.pushed, s.pushed, nullif(s.pushed_hash, ''), 'applied')
    AND r.body->'inventory' ? '` + schema.InventoryModules + `' THEN 'resources' ELSE '' END OFFSET 0) brief (body))`

const unplannedInventory = schema.InventoryUsage + "," + schema.InventoryImages + "," + schema.InventoryDevices + "," + schema.InventoryRepairs

// WithoutStaleResults returns a stored report as it applies to the node's last push. Generation numbers can repeat after a restore
// from backup, so the results in an earlier report could be mistaken for those of a current push.
func WithoutStaleResults(report schema.Report, epoch, generation int64, hash string) schema.Report {
	if report.Epoch < epoch {
		report.Seen, report.Applied, report.AppliedHash, report.Refused, report.Outcome, report.Cause = 0, 0, "", 0, "", ""
	}
	// A machine that was removed from the mesh and rejoined may have applied another declaration with the same generation number.
	if report.Applied == generation && report.AppliedHash != "" && hash != "" && report.AppliedHash != hash {
		report.Applied, report.AppliedHash = 0, ""
	}
	return report
}
