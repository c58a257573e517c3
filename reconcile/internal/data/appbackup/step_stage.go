package appbackup

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
)

// stageStep puts parts beside the present data.
type stageStep struct{ hostStep }

func (stageStep) describe(s step) string {
	object := api.DescribeParts(s.Parts) + s.on()
	switch {
	case s.Imports:
		return "stage the dump beside " + object
	case s.Point != "":
		return "unpack " + object
	}
	return "download " + object
}

func (stageStep) record(_ context.Context, _ pgx.Tx, r runner, _ step, out command.BackupOut) error {
	r.Notes = append(r.Notes, out.Notes...)
	r.LeftOut = append(r.LeftOut, out.LeftOut...)
	return nil
}

// allowPartialLoads marks the steps that load a PostgreSQL dump. It refuses a plan without one.
func (p *planner) allowPartialLoads(plan []step) error {
	var found bool
	for i, s := range plan {
		isPostgres := func(part api.BackupPart) bool {
			return !survey.IsFile(part) && p.ProvisionOf(part.Provider, s.Node) == survey.PostgresProvision
		}
		if s.Action != command.RestoreStage.Name || !slices.ContainsFunc(s.Parts, isPostgres) {
			continue
		}
		plan[i].Partial = true
		found = true
	}
	if !found {
		return invalid("--partial applies only to a PostgreSQL database, and this restore has none")
	}
	return nil
}
