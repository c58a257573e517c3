package extension

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Devices books the devices that modules claim in their manifests.
type Devices interface {
	// Book makes the bookings of modules assigned to node match the given manifests, which are keyed by module. It
	// returns the modules whose claims cannot be met; they keep the devices that they have. Removing an assignment
	// releases its devices.
	Book(ctx context.Context, tx pgx.Tx, node string, manifests map[string]schema.Manifest) (unmet []api.Blocked, err error)
	// Booked returns the devices that modules and reservations hold on node now.
	Booked(ctx context.Context, tx pgx.Tx, node string) (schema.DeviceSection, error)
}
