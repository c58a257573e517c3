package moduledata

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

// Vacancy is a node that a module's data has moved off.
type Vacancy struct {
	Module, Node string
	At           time.Time
	Volumes      []string // that the module has elsewhere now
	Restored     bool     // the module continued from a backup, and not from this copy
	Unreachable  bool     // that restore did not wait for the node
	Confirmed    bool     // the node has learned of the change
	LaterUse     api.LaterUse
	HasDatabase  bool // a superseded database of the module is still there
}

// Vacate records that a module's replica or one of its databases has moved off a node. Only a restore or move stops the
// module for that, so after any other change the old copy may have later writes. Once set, that stays until it is deleted.
func Vacate(ctx context.Context, tx pgx.Tx, module, node string, volumes ...string) error {
	return store.Exec(ctx, tx, "record that the data of "+module+" has moved off "+node, `
INSERT INTO mesh.vacated_nodes AS v (module, node, volumes, later_use)
VALUES ($1, $2, coalesce($3::text[], '{}'), CASE WHEN EXISTS (SELECT FROM mesh.module_holds WHERE module = $1) THEN $4 ELSE $5 END)
ON CONFLICT (node, module) DO UPDATE SET volumes = v.volumes || excluded.volumes, confirmed = false,
  unreachable = v.unreachable AND NOT v.confirmed,
  later_use = CASE WHEN v.later_use = $5 THEN $5 ELSE excluded.later_use END,
  vacated_at = CASE WHEN v.confirmed THEN excluded.vacated_at ELSE v.vacated_at END`, module, node, volumes, api.LaterUseUnknown, api.LaterUsePossible)
}

// MarkRestored records that it was a restore that has just vacated a node.
func MarkRestored(ctx context.Context, tx pgx.Tx, module, node string, unreachable bool) error {
	return store.Exec(ctx, tx, "record that "+module+" was restored away from "+node,
		`UPDATE mesh.vacated_nodes SET restored = true, unreachable = $3 WHERE (module, node) = ($1, $2)`, module, node, unreachable)
}

// Vacancies returns the vacancies of a node.
func Vacancies(ctx context.Context, q extension.Queryer, node string) ([]Vacancy, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[Vacancy], "list the data that has moved off "+node, `
SELECT module, node, vacated_at, volumes, restored, unreachable, confirmed, later_use,
  EXISTS (SELECT FROM mesh.superseded_databases d WHERE d.module = v.module AND split_part(d.provider, '@', 2) = v.node)
FROM mesh.vacated_nodes v WHERE node = $1 ORDER BY module`, node)
}

// Save stores a change of Volumes, Confirmed or LaterUse.
func (v Vacancy) Save(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "record whether "+v.Node+" has used its old copy of "+v.Module,
		`UPDATE mesh.vacated_nodes SET volumes = $3, confirmed = $4, later_use = $5 WHERE (module, node) = ($1, $2)`,
		v.Module, v.Node, v.Volumes, v.Confirmed, v.LaterUse)
}

// Forget deletes the record, once the node has no superseded copy.
func (v Vacancy) Forget(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "forget the old copy of "+v.Module+" on "+v.Node,
		`DELETE FROM mesh.vacated_nodes WHERE (module, node) = ($1, $2)`, v.Module, v.Node)
}

// AdviseDeletion tells an operator when to run the command that deletes a superseded copy.
func AdviseDeletion(use api.LaterUse, node, command string) string {
	switch use {
	case api.LaterUseUnknown:
		if node == dbcluster.AllMembers {
			return "wait until most members have applied their declarations; if the cluster is lost, run " + command
		}
		return fmt.Sprintf("wait until %s has applied its declaration; if it is lost, run mesh node forget %[1]s", node)
	case api.LaterUseNone:
		return "once you no longer need it: " + command
	default:
		return "save what you need from it, and then run " + command
	}
}
