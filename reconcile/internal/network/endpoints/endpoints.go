package endpoints

import (
	"context"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Config configures the extension.
type Config struct {
	Address string        // host:port of this controller
	Broker  schema.Broker // the controller's own broker, as other machines reach it
	Admin   bus.Admin
	// ReaddressBuilder gives the node's builder, if it has one, a credential for the current broker.
	ReaddressBuilder func(ctx context.Context, tx pgx.Tx, node string) error
}

// Endpoints holds the extension's state in one controller.
type Endpoints struct {
	config Config
	host   *extension.Context

	mu      sync.Mutex
	cached  addresses
	expires time.Time
}

// New returns the extension's state. The controller must register [Endpoints.Extension] and serve [Endpoints.Handler].
func New(config Config) *Endpoints { return &Endpoints{config: config} }

// Extension returns the extension to register with the controller.
func (e *Endpoints) Extension() extension.Extension {
	return extension.Extension{
		Name:     "endpoints",
		Requires: []string{"inventory", "builds"},
		Catalog:  extension.Catalog{Actions: []string{api.EndpointsShow.Action, api.EndpointsSet.Action}},
		API: func(host *extension.Context) []extension.Method {
			e.host = host
			return []extension.Method{
				extension.Handle(api.EndpointsShow, extension.Options{},
					func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.Endpoints, error) {
						return Read(ctx, c.Tx)
					}),
				extension.Handle(api.EndpointsSet, extension.Options{},
					func(ctx context.Context, c *extension.MethodContext, in api.EndpointsSetIn) (api.Endpoints, error) {
						return e.Set(ctx, c.Context, c.Tx, in)
					}),
				extension.Handle(api.NetworkAddress, extension.Options{},
					func(ctx context.Context, c *extension.MethodContext, in api.NodeAddressIn) (api.NodeAddress, error) {
						return e.setNodeAddress(ctx, c.Context, c.Tx, in)
					}),
			}
		},
		SelfCheck: e.checkReplication,
	}
}
