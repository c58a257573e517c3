package catalogue

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/internal/store"
)

// instanceRetention is how long a catalogue instance stays registered after its last heartbeat. Repository
// secrets are encrypted to the key of every registered instance.
const instanceRetention = "30 days"

// registerInstance publishes this instance's public key and webhook URL.
func (s *Service) registerInstance(ctx context.Context) error {
	return store.Exec(ctx, s.pool, "register this catalogue instance and its public key", `
INSERT INTO catalogue.instances (fingerprint, public_key, hooks_url, poll, seen_at) VALUES ($1, $2, $3, $4, catalogue.mesh_now())
ON CONFLICT (fingerprint) DO UPDATE SET hooks_url = excluded.hooks_url, poll = excluded.poll, seen_at = excluded.seen_at`,
		s.config.Key.Fingerprint, s.config.Key.Public, s.config.HooksURL, s.config.Poll)
}

// acquireLeadership blocks until conn holds the leader lock. While waiting, it renews this instance's
// registration once per interval. A standby instance may wait indefinitely, still serving webhooks, and its
// registration would otherwise expire.
func (s *Service) acquireLeadership(ctx context.Context, conn *pgx.Conn, interval time.Duration) error {
	if _, err := conn.Exec(ctx, `SELECT set_config('lock_timeout', $1, false)`, strconv.FormatInt(interval.Milliseconds(), 10)); err != nil {
		return fmt.Errorf("set timeout for acquiring the catalogue leader lock: %w", err)
	}
	if err := s.registerGitServer(ctx); err != nil {
		return err
	}
	for {
		if err := s.registerInstance(ctx); err != nil {
			return err
		}
		_, err := conn.Exec(ctx, `SELECT pg_advisory_lock(hashtext('catalogue.leader'))`)
		if err == nil {
			return nil
		}
		if pgErr := (*pgconn.PgError)(nil); !errors.As(err, &pgErr) || pgErr.Code != lockNotAvailable {
			return fmt.Errorf("acquire leader lock: %w", err)
		}
	}
}

// lockNotAvailable is the SQLSTATE of a lock timeout.
const lockNotAvailable = "55P03"

// recordHeartbeat records in catalogue.instances that this instance is the leader and is still running.
func (s *Service) recordHeartbeat(ctx context.Context) error {
	return store.Exec(ctx, s.pool, "record the heartbeat of the leading catalogue instance", `
UPDATE catalogue.instances SET led_at = catalogue.mesh_now(), seen_at = catalogue.mesh_now() WHERE fingerprint = $1`, s.config.Key.Fingerprint)
}

// pruneExpiredCatalogueInstances deletes the records of catalogue processes that have not been seen for
// instanceRetention, along with the secrets encrypted to their keys.
func (s *Service) pruneExpiredCatalogueInstances(ctx context.Context) error {
	return store.Exec(ctx, s.pool, "prune expired catalogue instances", `
WITH gone AS (DELETE FROM catalogue.instances WHERE seen_at < catalogue.mesh_now() - $1::interval RETURNING fingerprint)
DELETE FROM catalogue.sealed s USING gone WHERE s.recipient = gone.fingerprint`, instanceRetention)
}
