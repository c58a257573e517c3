package appbackup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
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
	return nil
}
