package baremetal

import (
	"context"
	"embed"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

const (
	workSite     = "machines.site" // keyed by the site's name
	resourceType = "machine"
)

// Extension returns the extension "machines".
func Extension() extension.Extension {
	var started time.Time
	installs := &workflows{}
	return extension.Extension{
		Name:         "machines",
		Requires:     []string{"inventory", "commands", "quorum", "tenancy"},
		Migrations:   extension.Migrations(migrationFiles, "machines"),
		CommandKinds: command.MachineKinds,
		Gives:        extension.Ports{Workflows: installs},
		API: func(c *extension.Context) []extension.Method {
			installs.context = c
			return apiMethods()
		},
		Catalog: extension.Catalog{ResourceTypes: []string{resourceType}, Actions: []string{
			api.MachineList.Action, api.MachineAdd.Action, api.MachineInspect.Action, api.MachineInstall.Action, api.MachineRetire.Action,
			api.MachineCancel.Action, api.MachineSetPower.Action,
		}},
		Start: func(_ context.Context, c *extension.Context) error {
			started = c.Clock.Now()
			return nil
		},
		Reconcilers: []extension.Reconciler{{
			Name: workSite, ShardBy: extension.ShardNode,
			Run: func(ctx context.Context, run *extension.Run, site string) (outcome string, err error) {
				err = run.Tx(ctx, func(tx pgx.Tx) (err error) {
					outcome, err = session{run.Context, tx}.reconcileSite(ctx, site, run.Clock.Now().Sub(started) >= reportGrace)
					return err
				})
				return outcome, err
			},
		}, {Name: workSteps, ShardBy: extension.ShardNone, Run: runPluginStep}},
		StatusHandlers: []extension.StatusHandler{func(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
			if report.Inventory[netboot.InventoryStatus] == nil {
				return nil
			}
			return c.Work.Enqueue(ctx, tx, workSite, report.Node, time.Time{})
		}},
		Projected: projectMachines, SelfCheck: checkMachines, References: listReferences, AfterRestore: cancelAfterRestore, TenantDeleted: retireTenant,
	}
}

func projectMachines(ctx context.Context, c *extension.Context, tx pgx.Tx) (projected []extension.Projected, _ error) {
	all, err := session{c, tx}.readMachines(ctx, `ORDER BY name`)
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		projected = append(projected, extension.Projected{Resource: m.resource(), Tenant: m.Tenant})
	}
	return projected, nil
}

func checkMachines(ctx context.Context, c *extension.Context) (findings []api.Finding, err error) {
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		all, err := session{c, tx}.readMachines(ctx, `ORDER BY name`)
		if err != nil {
			return err
		}
		for _, m := range all {
			switch {
			case m.State == api.MachineFailed && m.Operation.Cordoned:
				findings = append(findings, api.Finding{
					Check: "machine.failed", Severity: extension.SeverityWarning,
					Fix:     fmt.Sprintf("mesh node forget %s, and inspect it; to keep it, repeat its mesh machine add, and run mesh node uncordon %[1]s", m.Name),
					Message: fmt.Sprintf("machine %s failed after it joined: %s", m.Name, m.Operation.Message),
				})
			case m.State == api.MachineFailed && !m.busy():
				findings = append(findings, api.Finding{
					Check: "machine.failed", Severity: extension.SeverityWarning, Fix: "mesh machine inspect " + m.Name,
					Message: fmt.Sprintf("machine %s failed, and may not boot: %s", m.Name, m.Operation.Message),
				})
			case m.busy():
				findings = append(findings, api.Finding{
					Check: "machine.busy", Severity: extension.SeverityInfo, Fix: "mesh machine show " + m.Name,
					Message: fmt.Sprintf("machine %s: %s is at the step %s", m.Name, m.Operation.Kind, m.Operation.Step),
				})
			}
		}
		return nil
	})
	return findings, err
}

// listReferences protects the images of plugins' profiles, and of installations in progress.
func listReferences(ctx context.Context, c *extension.Context, q extension.Queryer) ([]extension.Reference, error) {
	var sources []string
	err := q.QueryRow(ctx, `SELECT array_agg(operation->'image'->>'source') FROM mesh.machines WHERE operation->>'step' = ANY($1)`,
		[]string{api.MachineStepApproval, api.MachineStepImage}).Scan(&sources)
	for _, profile := range c.Profiles() {
		sources = append(sources, profile.Image)
	}
	var references []extension.Reference
	for _, source := range sources {
		if repository, digest, ok := netboot.SplitSource(source); ok {
			references = append(references, extension.Reference{Repository: repository, Digest: digest, Reason: "profile", Detail: "the image of a profile"})
		}
	}
	return references, err
}

// cancelAfterRestore also invalidates all inspections and marks all disks as used, because any machine may have been
// installed since the backup.
func cancelAfterRestore(ctx context.Context, c *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	s := session{c, tx}
	all, err := s.readMachines(ctx, `ORDER BY name FOR UPDATE`)
	if err != nil {
		return err
	}
	for _, m := range all {
		if m.busy() && !m.Operation.installed() {
			const cause = "cancelled, because the mesh was recovered from a backup; the operation may have run since that was taken"
			if err := s.fail(ctx, m, cause); err != nil {
				return err
			}
		}
		if err := s.schedulePluginStep(ctx, m); err != nil {
			return err
		}
		m.invalidateDisks(func(string) bool { return true })
		if err := s.recordUse(ctx, m); err != nil {
			return err
		}
		if err := s.saveAndWake(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// retireTenant erases nothing, and leaves nodes in the mesh.
func retireTenant(ctx context.Context, c *extension.Context, tenant string) (string, error) {
	return extension.Done, c.Transact(ctx, func(tx pgx.Tx) error {
		s := session{c, tx}
		all, err := s.readMachines(ctx, `WHERE tenant = $1 AND tenant <> '' ORDER BY name FOR UPDATE`, tenant)
		if err != nil {
			return err
		}
		for _, m := range all {
			if m.busy() {
				if err := s.fail(ctx, m, "cancelled, because its tenant was deleted"); err != nil {
					return err
				}
			}
			if err := s.setState(ctx, m, api.MachineRetired); err != nil {
				return err
			}
			if err := s.saveAndWake(ctx, m); err != nil {
				return err
			}
		}
		return nil
	})
}
