package state

import (
	"cmp"
	"context"
	"maps"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

var pathRules = managedList[schema.MeshPath]{
	kind: "path", readAction: api.VolumeList.Action, name: schema.MeshPath.ID,
	field: func(d *document) *[]schema.MeshPath { return &d.Paths },
	read: func(ctx context.Context, v *view) ([]storedEntry[schema.MeshPath], error) {
		return unversioned(inventory.PathRules(ctx, v.Tx))
	},
	module:   func(e schema.MeshPath) string { return e.Module },
	compared: fieldsExcept[schema.MeshPath]("module", "container", "path"),
	obstacle: func(_ *view, _ schema.MeshPath, previous *schema.MeshPath) string {
		if previous != nil && previous.Keep {
			return "the path is kept, and only mesh volume discard gives up its files"
		}
		return ""
	},
	put: putPathRule,
}

func putPathRule(ctx context.Context, w *writer, e schema.MeshPath, _ *schema.MeshPath) error {
	method := api.VolumeDiscard
	if e.Keep {
		method = api.VolumeAdd
	}
	return call(ctx, w, method, api.PathRulesIn{Module: e.Module, Container: e.Container, Paths: []string{e.Path}})
}

// backupPolicy always has one entry.
var backupPolicy = managedList[schema.MeshBackup]{
	kind: "backup", readAction: api.BackupStatusShow.Action, read: readBackupPolicy, put: putBackupPolicy,
	field: func(d *document) *[]schema.MeshBackup { return &d.policies },
	name:  func(schema.MeshBackup) string { return "policy" },
	compared: func(e schema.MeshBackup) map[string]string {
		e.Exclude = sortedSet(e.Exclude)
		return flatten(e)
	},
	inherit: func(e, previous schema.MeshBackup) schema.MeshBackup {
		if e.KeepLast == 0 {
			previous.Exclude = e.Exclude
			return previous
		}
		e.KeepHours = cmp.Or(e.KeepHours, previous.KeepHours)
		return e
	},
	obstacle: func(v *view, e schema.MeshBackup, _ *schema.MeshBackup) string {
		if e.KeepLast > 0 && !v.hasBackupTarget {
			return "the mesh has no backup target; apply again after mesh backup target"
		}
		return ""
	},
}

func readBackupPolicy(ctx context.Context, v *view) ([]storedEntry[schema.MeshBackup], error) {
	p, _, err := v.DataBackups.Policy(ctx, v.Tx)
	if err != nil {
		return nil, err
	}
	return []storedEntry[schema.MeshBackup]{{Entry: schema.MeshBackup{
		Schedule: p.Schedule, TimeZone: p.TimeZone, Exclude: sortedSet(p.Exclude), PauseSeconds: p.PauseSeconds,
		KeepLast: p.Keep.Last, KeepHours: p.KeepHours, KeepDaily: p.Keep.Daily, KeepWeekly: p.Keep.Weekly, KeepMonthly: p.Keep.Monthly,
	}}}, nil
}

func putBackupPolicy(ctx context.Context, w *writer, e schema.MeshBackup, _ *schema.MeshBackup) error {
	policy := api.BackupPolicy{
		Schedule: e.Schedule, TimeZone: e.TimeZone, Exclude: e.Exclude, KeepHours: e.KeepHours, PauseSeconds: map[string]int{},
		Keep: api.BackupRetention{Last: max(e.KeepLast, 1), Daily: e.KeepDaily, Weekly: e.KeepWeekly, Monthly: e.KeepMonthly},
	}
	maps.Copy(policy.PauseSeconds, e.PauseSeconds) // nil would keep the present limits
	return call(ctx, w, api.BackupPolicySet, policy)
}
