package endpoints

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// ClientAddresses returns every host:port that may lead a workstation to a controller, and whether the first is an ingress's.
// Public addresses and ingresses come first, because a firewall usually closes the others.
func (e *Endpoints) ClientAddresses(ctx context.Context) (all []string, viaIngress bool, err error) {
	local, public, err := inventory.ControllerAddresses(ctx, e.host.Store, e.config.Address)
	if err != nil {
		return nil, false, err
	}
	localIngresses, publicIngresses, err := inventory.ControllerIngressAddresses(ctx, e.host.Store)
	if err != nil {
		return nil, false, err
	}
	for _, address := range slices.Concat(publicIngresses, localIngresses, public, strings.Fields(e.config.Address), local) {
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all, len(localIngresses) > 0, nil
}
