package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/schema"
)

// Endpoints returns the host:port of every controller, and the broker that machines must use. Both are empty unless an
// operator has set them.
func Endpoints(ctx context.Context, q Queryer) (controllers []string, broker schema.Broker, err error) {
	err = q.QueryRow(ctx, `SELECT controllers, broker FROM mesh.endpoints`).Scan(&controllers, &broker)
	if errors.Is(err, pgx.ErrNoRows) {
		return []string{}, broker, nil
	}
	if err != nil {
		return nil, broker, fmt.Errorf("read the addresses of the control plane: %w", err)
	}
	return controllers, broker, nil
}

// NodeBrokerCredential returns the credential that a node needs for account. It names the broker in [Endpoints], or else
// the controller's own.
func NodeBrokerCredential(ctx context.Context, q Queryer, own schema.Broker, node string, account bus.Account) (schema.Credential, error) {
	_, declared, err := Endpoints(ctx, q)
	if err != nil {
		return schema.Credential{}, err
	}
	vantage, err := VantageOf(ctx, q, node)
	return vantage.Broker(cmp.Or(declared, own)).Credential(url.UserPassword(account.Name, account.Password)), err
}

// PutEndpoints stores the values that [Endpoints] returns.
func PutEndpoints(ctx context.Context, tx pgx.Tx, controllers []string, broker schema.Broker) error {
	return store.Exec(ctx, tx, "store the addresses of the control plane", `
INSERT INTO mesh.endpoints (controllers, broker) VALUES ($1, $2)
ON CONFLICT (singleton) DO UPDATE SET controllers = excluded.controllers, broker = excluded.broker`, controllers, broker)
}

// ShareRegistries records that the registries on the given nodes, and no others, have the same storage.
func ShareRegistries(ctx context.Context, tx pgx.Tx, nodes []string) error {
	return store.Exec(ctx, tx, "record which registries share their storage", `UPDATE mesh.registries SET shared = (node = ANY($1)) IS TRUE`, nodes)
}

// clearEndpoints forgets the servers of the mesh that a backup was taken from.
func clearEndpoints(ctx context.Context, tx pgx.Tx) error {
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.endpoints`); err != nil {
		return fmt.Errorf("clear the addresses of the control plane: %w", err)
	}
	return ShareRegistries(ctx, tx, nil)
}
