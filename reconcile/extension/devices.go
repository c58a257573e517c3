package extension

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Devices books the devices that modules claim in their manifests.
type Devices interface {
	// Book updates the device bookings on node to match the claims in manifests, which is keyed by module
	// name. If a module's claims cannot be met, the module is returned in unmet and keeps its existing
	// bookings. Unassigning a module releases its devices.
	Book(ctx context.Context, tx pgx.Tx, node string, manifests map[string]schema.Manifest) (unmet []api.Blocked, err error)
	// Booked returns the devices that modules and reservations hold on node now.
	Booked(ctx context.Context, tx pgx.Tx, node string) (schema.DeviceSection, error)
}
