package servers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
)

// SetDatabasePasswords gives the roles of Mesh's own PostgreSQL the passwords in f.Keys. tx must be the superuser's.
func (f *Foundation) SetDatabasePasswords(ctx context.Context, tx pgx.Tx) error {
	if f.External.HasDatabase() {
		return nil
	}
	for role, password := range map[string]string{controllerRole: f.Keys.ControllerRole, catalogueRole: f.Keys.CatalogueRole, "postgres": f.Keys.Superuser} {
		if err := setPassword(ctx, tx, "ALTER ROLE "+role, password); err != nil {
			return fmt.Errorf("replace the password of PostgreSQL role %s: %w", role, err)
		}
	}
	return nil
}

// EndDatabaseSessions closes the connections that those roles opened before a time. A new password does not.
func (f *Foundation) EndDatabaseSessions(ctx context.Context, before time.Time) error {
	if f.External.HasDatabase() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, ReadyTimeout)
	defer cancel()
	// The provisioner resets the superuser's password to the one in its file, which was the old one until just now.
	conn, err := retry.Do(ctx, func() (*pgx.Conn, error) {
		return store.Connect(ctx, f.databaseURL("postgres", f.Keys.Superuser, "postgres"))
	})
	if err != nil {
		return fmt.Errorf("log in to PostgreSQL with the new password: %w", err)
	}
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, `
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND usename = ANY($1) AND backend_start < $2`,
		[]string{controllerRole, catalogueRole, "postgres"}, before)
	if err != nil {
		return fmt.Errorf("close the database sessions from before the new keys: %w", err)
	}
	return nil
}

// TakeOverBroker gives the administrator of Mesh's own broker the password in f.Keys, unless it has that. The result also accepts
// the certificate of old, which the broker has until it restarts.
func (f *Foundation) TakeOverBroker(ctx context.Context, old *Foundation) (bus.Admin, error) {
	admin, before := f.Backend().BrokerAdmin(), old.Backend().BrokerAdmin()
	admin.Fingerprints = slices.Concat(admin.Fingerprints, before.Fingerprints)
	before.Fingerprints = admin.Fingerprints
	ctx, cancel := context.WithTimeout(ctx, processStartTimeout)
	defer cancel()
	return retry.Do(ctx, func() (bus.Admin, error) {
		_, err := admin.Alarms(ctx)
		if errors.Is(err, bus.ErrRefused) && !f.External.HasBroker() {
			err = before.SetOwnPassword(ctx, admin.Password)
		}
		return admin, err
	})
}
