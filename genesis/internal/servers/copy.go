package servers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
)

// CopyDatabase copies Mesh's own database to another server. It first locks the controller and the catalogue out,
// so that no change is lost. They stay locked out until [Foundation.UnlockDatabase].
func (f *Foundation) CopyDatabase(ctx context.Context, to reconcile.Databases) error {
	key, err := backupfile.NewKey()
	if err != nil {
		return err
	}
	file, err := os.CreateTemp(f.Layout.TempDir(), "database-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	summary, err := f.lockAndDumpDatabase(ctx, file, key)
	if err != nil {
		return fmt.Errorf("read the database: %w", err)
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	rows, err := backupfile.Open(file, key)
	if err != nil {
		return err
	}
	defer rows.Close()
	return reconcile.LoadBackup(ctx, to, summary, func(ctx context.Context, tx pgx.Tx) error { return reconcile.LoadTables(ctx, tx, rows) })
}

func (f *Foundation) lockAndDumpDatabase(ctx context.Context, to io.Writer, key backupfile.Key) (summary backupfile.Summary, err error) {
	conn, err := store.Connect(ctx, f.ControllerDatabase().URL)
	if err != nil {
		return summary, err
	}
	defer conn.Close(ctx)
	disconnect := fmt.Sprintf(`SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename IN ('%s', '%s') AND pid <> %d`,
		controllerRole, catalogueRole, conn.PgConn().PID())
	// The second pass catches a session that was being authenticated during the first.
	if err := f.runAsSuperuser(ctx, setLogin("NOLOGIN"), disconnect, disconnect); err != nil {
		return summary, err
	}
	file, err := backupfile.Create(to, key.Recipient(), time.Now())
	if err != nil {
		return summary, err
	}
	err = pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) (err error) {
		summary, err = reconcile.DumpDatabase(ctx, tx, file)
		return err
	})
	return summary, errors.Join(err, file.Close())
}

// UnlockDatabase lets the controller and the catalogue use Mesh's own database again.
func (f *Foundation) UnlockDatabase(ctx context.Context) error {
	return f.runAsSuperuser(ctx, setLogin("LOGIN"))
}

func setLogin(attribute string) string {
	return fmt.Sprintf(`ALTER ROLE %[1]s %[3]s; ALTER ROLE %[2]s %[3]s`, controllerRole, catalogueRole, attribute)
}

// runAsSuperuser commits each statement before it runs the next.
func (f *Foundation) runAsSuperuser(ctx context.Context, statements ...string) error {
	conn, err := store.Connect(ctx, f.databaseURL("postgres", f.Keys.Superuser, databaseName))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	for _, statement := range statements {
		if _, err := conn.Exec(ctx, statement); err != nil {
			return fmt.Errorf("change who can connect to the database: %w", err)
		}
	}
	return nil
}
