package inventory

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// ExposedServices returns the host name of each service of the control plane that the ingress serves.
func ExposedServices(ctx context.Context, q Queryer) (hosts map[string]string, err error) {
	return store.Value[map[string]string](ctx, q, "list the exposed services",
		`SELECT coalesce(jsonb_object_agg(service, host), '{}') FROM mesh.exposed_services`)
}

// ExposeService reserves a host name that no module has for a service, and frees the service's previous name.
func ExposeService(ctx context.Context, c *extension.Context, tx pgx.Tx, service, host string) error {
	if err := schema.CheckHostName(host); err != nil {
		return invalidInputError("%v", err)
	}
	if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('host name'), hashtext($1))`, host); err != nil {
		return fmt.Errorf("lock host name %s: %w", host, err)
	}
	mesh, err := Mesh(ctx, tx)
	if err != nil {
		return err
	}
	name := mesh.HostNames[host]
	users := append([]string{name.Owner}, name.SharedWith...)
	for _, claim := range name.Claims {
		users = append(users, claim.Module)
	}
	if user := slices.Max(users); user != "" && !name.Reserved {
		return &api.Error{Code: api.CodeConflict, Message: "host name " + host + " belongs to " + user, Remedy: "use a host name that no module has"}
	}
	_, err = tx.Exec(ctx, `INSERT INTO mesh.exposed_services (service, host) VALUES ($1, $2) ON CONFLICT (service) DO UPDATE SET host = $2`, service, host)
	if err != nil {
		return fmt.Errorf("store host name %s: %w", host, err)
	}
	return InvalidateRouted(ctx, c, tx)
}

// UnexposeService frees the host name of a service, unless another service has it too.
func UnexposeService(ctx context.Context, c *extension.Context, tx pgx.Tx, service string) error {
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.exposed_services WHERE service = $1`, service); err != nil {
		return fmt.Errorf("delete the host name of service %s: %w", service, err)
	}
	return InvalidateRouted(ctx, c, tx)
}
