package appbackup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// maxNamedModules is how many modules a finding lists.
const maxNamedModules = 10

// newPlannerWithoutTarget returns a planner whose policy excludes the exempt modules.
func newPlannerWithoutTarget(ctx context.Context, q extension.Queryer) (*planner, error) {
	exempt, err := readExemptions(ctx, q)
	if err != nil {
		return nil, err
	}
	return newPlanner(ctx, q, settings{Policy: api.BackupPolicy{Exclude: exempt}})
}

// newBackupPlanner returns a planner with the settings of the target, or else with the exemptions.
func newBackupPlanner(ctx context.Context, q extension.Queryer) (*planner, error) {
	current, err := readSettings(ctx, q)
	if errors.Is(err, errNoTarget) {
		return newPlannerWithoutTarget(ctx, q)
	}
	if err != nil {
		return nil, err
	}
	return newPlanner(ctx, q, current)
}

// listUnprotected returns the modules that need a backup, in a mesh without a target.
func (p *planner) listUnprotected() []string {
	return slices.DeleteFunc(p.ModulesWithData(), func(module string) bool {
		return p.settings.excludes(module) || p.Mesh.Environments[module].Preview
	})
}

// checkUnprotected reports the modules that have data, in a mesh without a target.
func (p *planner) checkUnprotected() []api.Finding {
	modules := p.listUnprotected()
	if len(modules) == 0 {
		return nil
	}
	names := strings.Join(modules[:min(len(modules), maxNamedModules)], ", ")
	if more := len(modules) - maxNamedModules; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return []api.Finding{{
		Check: "backup.none", Severity: extension.SeverityWarning, Message: "the data of " + names + " has no backup off its machine",
		Fix: "create a key with mesh backup key, and run " + errNoTarget.Remedy + "; or opt out with mesh backup schedule --exclude '*'",
	}}
}

// checkHosts reports the nodes with data whose hosts cannot write a complete restore point.
func (p *planner) checkHosts() (findings []api.Finding) {
	reported := map[string]bool{}
	for _, module := range p.ModulesWithData() {
		for _, part := range p.DeployedData(module) {
			i := slices.IndexFunc(p.Mesh.Nodes, func(n compose.Node) bool { return n.Name == part.Node })
			if i < 0 || reported[part.Node] || slices.Contains(p.Mesh.Nodes[i].Capabilities, command.CapabilityFileLimit) {
				continue
			}
			reported[part.Node] = true
			findings = append(findings, api.Finding{
				Check: "backup.host", Severity: extension.SeverityWarning,
				Message: part.Node + " has data, but lacks restic, so deploys there can fail for lack of a restore point",
				Fix:     "install this release's package mesh-host there, which contains it; or install restic",
			})
		}
	}
	return findings
}

// checkDirectoryShared reports the nodes with data that have not shown that they reach a directory target. newest holds each
// module's newest backup.
func (p *planner) checkDirectoryShared(newest map[string]api.DataBackup) (findings []api.Finding) {
	if !backupstore.IsDirectory(p.settings.Location) {
		return nil
	}
	seen := map[string]bool{p.settings.Node: true}
	for _, backup := range newest {
		for _, part := range backup.Parts {
			seen[part.Node] = true
		}
	}
	for _, module := range p.ModulesWithData() {
		if p.settings.excludes(module) || p.Mesh.Environments[module].Preview {
			continue
		}
		for _, part := range p.DeployedData(module) {
			if seen[part.Node] {
				continue
			}
			seen[part.Node] = true
			findings = append(findings, api.Finding{
				Check: "backup.directory", Severity: extension.SeverityWarning,
				Message: fmt.Sprintf("%s has data on %s, which has written no backup to the directory %s", module, part.Node, p.settings.Location),
				Fix:     "mount the same shared directory there, or use an S3 target; then run mesh backup run " + module,
			})
		}
	}
	return findings
}

func readExemptions(ctx context.Context, q extension.Queryer) (patterns []string, err error) {
	return store.Value[[]string](ctx, q, "list the modules that need no backup",
		`SELECT ARRAY(SELECT pattern FROM mesh.backup_exemptions ORDER BY 1)`)
}

func storeExemptions(ctx context.Context, tx pgx.Tx, patterns []string) error {
	_, deleteErr := tx.Exec(ctx, `DELETE FROM mesh.backup_exemptions`)
	_, err := tx.Exec(ctx, `INSERT INTO mesh.backup_exemptions SELECT unnest($1::text[]) ON CONFLICT DO NOTHING`, patterns)
	if err := errors.Join(deleteErr, err); err != nil {
		return fmt.Errorf("store the modules that need no backup: %w", err)
	}
	return nil
}

// onlyExcludes reports whether a policy has nothing that needs a target. The smallest valid retention counts as none.
func onlyExcludes(policy api.BackupPolicy) bool {
	return policy.Schedule+policy.TimeZone == "" && policy.Keep == api.BackupRetention{Last: 1} && policy.KeepHours == nil && len(policy.PauseSeconds) == 0
}
