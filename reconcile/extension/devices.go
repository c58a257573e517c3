package extension

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Devices books the devices that modules claim in their manifests.
type Devices interface {
	// Book books and releases devices on node so that each module holds the devices that its manifest claims.
	// manifests is keyed by module name. Book returns the modules whose claims cannot be met, and leaves
	// their bookings unchanged. Removing an assignment releases its devices.
	Book(ctx context.Context, tx pgx.Tx, node string, manifests map[string]schema.Manifest) (unmet []api.Blocked, err error)
	// Booked returns the devices that modules and reservations hold on node now.
	Booked(ctx context.Context, tx pgx.Tx, node string) (schema.DeviceSection, error)
}
