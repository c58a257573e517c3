package inventory

import (
	"context"
	"fmt"
	"net"

	"github.com/jackc/pgx/v5"
)

// ControllerIngressAddresses returns the host:port of the ingresses on controllers' nodes that pass connections to a controller.
func ControllerIngressAddresses(ctx context.Context, q Queryer) (local, public []string, err error) {
	rows, err := q.Query(ctx, `
SELECT n.address, n.public_address, coalesce(nullif(i.settings->>'public-port', '0'), i.settings->>'https-port', '443')
FROM mesh.assignments i JOIN mesh.assignments c USING (node) JOIN mesh.nodes n ON n.name = i.node
WHERE i.module = 'ingress' AND c.module = 'controller' AND i.settings->>'pass-controller' = 'true' ORDER BY n.name`)
	if err != nil {
		return nil, nil, fmt.Errorf("list the ingresses that lead to a controller: %w", err)
	}
	var address, publicAddress, port string
	_, err = pgx.ForEachRow(rows, []any{&address, &publicAddress, &port}, func() error {
		if local = append(local, net.JoinHostPort(address, port)); publicAddress != "" {
			public = append(public, net.JoinHostPort(publicAddress, port))
		}
		return nil
	})
	return local, public, err
}

// MayPassToControllers reports whether an ingress has the setting pass-controller. False counts too, since it may not be deployed yet.
func MayPassToControllers(ctx context.Context, q Queryer) (set bool, err error) {
	err = q.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.assignments WHERE module = 'ingress' AND settings ? 'pass-controller')`).Scan(&set)
	return set, err
}
