package appbackup

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/command"
)

// revertStep undoes a stage and its swap.
type revertStep struct{ hostStep }

func (revertStep) describe(s step) string { return "return to the previous data" + s.on() }

func (revertStep) failureRule() failureRule { return failureRule{independent: true} }

func (revertStep) record(_ context.Context, _ pgx.Tx, r runner, s step, out command.BackupOut) error {
	if len(out.Kept) > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("writes to the new data are kept in %s on %s", strings.Join(out.Kept, ", "), s.host()))
	}
	return nil
}
