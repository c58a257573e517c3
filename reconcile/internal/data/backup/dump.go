package backup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
)

// Dump writes only the database to file, in the form that [Load] reads, and returns its migrations. tx must
// belong to the controller's role. It serves to move the database, so it includes the tables that a backup omits.
func Dump(ctx context.Context, tx pgx.Tx, file *backupfile.Writer) (summary backupfile.Summary, err error) {
	if err := fillSummary(ctx, tx, Installation{}, &summary); err != nil {
		return summary, err
	}
	return summary, dumpTables(ctx, tx, file, true)
}
