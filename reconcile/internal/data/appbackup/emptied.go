package appbackup

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
)

// emptiedPart is a volume or path that has lost all its content, as that of an unmounted disk has. Its last full backup does
// not expire until it has content again, or an operator accepts the loss.
type emptiedPart struct {
	Part   api.BackupPart `json:"part"`
	Backup string         `json:"backup"` // the last one with content
}

func (e emptiedPart) String() string {
	return fmt.Sprintf("%s on %s has become empty, so backup %s is kept with its files", e.Part, e.Part.Node, e.Backup)
}

func (e emptiedPart) remedy(module string) string {
	return fmt.Sprintf("mount its disk, or run mesh backup restore %s %s --only files; or accept it with mesh backup run %[1]s --allow-empty", module, e.Backup)
}

// findEmptied returns the known parts unless they have content again, and those that have become empty since the previous backup.
func findEmptied(known []emptiedPart, previous api.DataBackup, saved []api.BackupPart) []emptiedPart {
	for _, part := range saved {
		if part.Bytes > 0 {
			known = slices.DeleteFunc(known, func(e emptiedPart) bool { return survey.IndexOfPart([]api.BackupPart{part}, e.Part) >= 0 })
		} else if i := survey.IndexOfPart(previous.Parts, part); i >= 0 && previous.Parts[i].Bytes > 0 {
			known = append(known, emptiedPart{Part: part, Backup: previous.ID})
		}
	}
	return known
}

// recordEmptied updates a module's emptied parts after a backup, and warns about them.
func (r *run) recordEmptied(ctx context.Context, tx pgx.Tx, earlier []api.DataBackup) error {
	if len(earlier) == 0 || r.Module == api.MeshBackups {
		return nil
	}
	known, err := readEmptied(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	var emptied []emptiedPart
	if !r.AllowEmpty {
		emptied = findEmptied(known, earlier[0], r.Saved)
	}
	for _, e := range emptied {
		r.note(e.String() + "; " + e.remedy(r.Module))
	}
	return store.Exec(ctx, tx, "store the emptied volumes of "+r.Module,
		`UPDATE mesh.backup_lists SET emptied = $2 WHERE module = $1`, r.Module, emptied)
}

func readEmptied(ctx context.Context, q extension.Queryer, module string) (emptied []emptiedPart, _ error) {
	return store.Value[[]emptiedPart](ctx, q, "list the emptied volumes of "+module,
		`SELECT (SELECT emptied FROM mesh.backup_lists WHERE module = $1)`, module)
}

// checkEmptied reports the emptied parts of the given modules.
func checkEmptied(ctx context.Context, q extension.Queryer, modules []string) (findings []api.Finding, _ error) {
	var byModule map[string][]emptiedPart
	if err := q.QueryRow(ctx, `SELECT jsonb_object_agg(module, emptied) FROM mesh.backup_lists`).Scan(&byModule); err != nil {
		return nil, fmt.Errorf("list the emptied volumes: %w", err)
	}
	for _, module := range modules {
		for _, e := range byModule[module] {
			findings = append(findings, api.Finding{
				Check: "backup.emptied", Severity: extension.SeverityWarning, Message: module + ": " + e.String(), Fix: e.remedy(module),
			})
		}
	}
	return findings, nil
}
