package endpoints

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Limits on values that every declaration or response repeats.
const (
	maxAddresses = 16
	maxTrust     = 32 << 10
)

// Read returns the current endpoints.
func Read(ctx context.Context, q inventory.Queryer) (api.Endpoints, error) {
	controllers, broker, err := inventory.Endpoints(ctx, q)
	if err != nil {
		return api.Endpoints{}, err
	}
	out := api.Endpoints{Controllers: controllers, Registries: []string{}, Broker: broker}
	registries, err := inventory.Registries(ctx, q)
	if err != nil {
		return api.Endpoints{}, err
	}
	for _, r := range registries {
		if r.Shared {
			out.Registries = append(out.Registries, registryName(r))
		}
	}
	return out, nil
}

func registryName(r inventory.Registry) string { return cmp.Or(r.Node, compose.FoundationModule) }

// Set implements [api.EndpointsSet].
func (e *Endpoints) Set(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.EndpointsSetIn) (api.Endpoints, error) {
	// Registry moves take the same lock.
	if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.registries'))`); err != nil {
		return api.Endpoints{}, fmt.Errorf("lock the addresses of the control plane: %w", err)
	}
	controllers, previous, err := inventory.Endpoints(ctx, tx)
	if err != nil {
		return api.Endpoints{}, err
	}
	if in.Controllers != nil {
		controllers = *in.Controllers
		if err := checkAddresses("controllers", controllers); err != nil {
			return api.Endpoints{}, err
		}
	}
	broker := previous
	if in.Broker != nil {
		broker = *in.Broker
		broker.Addresses = strings.Join(strings.Fields(broker.Addresses), " ")
		if err := e.checkBroker(broker); err != nil {
			return api.Endpoints{}, err
		}
	}
	if in.Registries != nil {
		if err := shareRegistries(ctx, tx, *in.Registries); err != nil {
			return api.Endpoints{}, err
		}
	}
	if err := inventory.PutEndpoints(ctx, tx, controllers, broker); err != nil {
		return api.Endpoints{}, err
	}
	if in.Registries != nil || broker != previous {
		if err := inventory.InvalidateAll(ctx, c, tx); err != nil {
			return api.Endpoints{}, err
		}
	}
	if broker != previous { // last, because the broker's accounts cannot be rolled back
		if err := e.readdressBuilders(ctx, tx); err != nil {
			return api.Endpoints{}, err
		}
	}
	e.expireCache()
	return Read(ctx, tx)
}

func invalid(format string, args ...any) *api.Error {
	return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf(format, args...)}
}

func checkAddresses(field string, addresses []string) error {
	if len(addresses) > maxAddresses {
		return invalid("%s: %d addresses exceed the limit of %d", field, len(addresses), maxAddresses)
	}
	if err := failover.CheckAddresses(addresses); err != nil {
		return invalid("%s: %v", field, err)
	}
	return nil
}

// checkBroker refuses a broker that leaves out the controller's own. Hosts would follow it, and no declaration could reach
// them to correct the mistake.
func (e *Endpoints) checkBroker(broker schema.Broker) error {
	if err := checkAddresses("broker", strings.Fields(broker.Addresses)); err != nil {
		return err
	}
	if len(broker.CA)+len(broker.Fingerprint) > maxTrust {
		return invalid("broker: ca and fingerprint exceed the limit of %d KiB", maxTrust>>10)
	}
	if _, err := pki.Roots(broker.CA); err != nil {
		return invalid("broker: %v", err)
	}
	own := e.config.Broker
	sameCA := own.CA != "" && strings.Contains(broker.CA, strings.TrimSpace(own.CA))
	if overlap(broker.Addresses, own.Addresses) && (sameCA || overlap(broker.Fingerprint, own.Fingerprint)) {
		return nil
	}
	problem := invalid("broker: hosts would lose contact with the controller, which uses %s", own.Addresses)
	problem.Remedy = "include that broker's address and its fingerprint or CA until the controller has moved to the new one"
	return problem
}

// overlap reports whether two space-separated lists have an item in common.
func overlap(a, b string) bool {
	return slices.ContainsFunc(strings.Fields(a), func(item string) bool { return slices.Contains(strings.Fields(b), item) })
}

// shareRegistries records which registries have the same storage. If the registry in use leaves the group, one that
// stays takes its place.
func shareRegistries(ctx context.Context, tx pgx.Tx, names []string) error {
	registries, err := inventory.Registries(ctx, tx)
	if err != nil {
		return err
	}
	var nodes, staying []string
	for _, name := range names {
		i := slices.IndexFunc(registries, func(r inventory.Registry) bool { return registryName(r) == name })
		if i < 0 {
			return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no registry on %q", name), Remedy: "mesh registry ls"}
		}
		if nodes = append(nodes, registries[i].Node); registries[i].Shared {
			staying = append(staying, registries[i].Node)
		}
	}
	activeLeaves := func(r inventory.Registry) bool { return r.InUse && r.Shared && !slices.Contains(nodes, r.Node) }
	if len(staying) > 0 && slices.ContainsFunc(registries, activeLeaves) {
		if err := inventory.UseRegistry(ctx, tx, staying[0]); err != nil {
			return err
		}
	}
	return inventory.ShareRegistries(ctx, tx, nodes)
}

func (e *Endpoints) readdressBuilders(ctx context.Context, tx pgx.Tx) error {
	nodes, err := inventory.NodeNames(ctx, tx)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if err := e.config.ReaddressBuilder(ctx, tx, node); err != nil {
			return fmt.Errorf("give the builder on %s the broker's new addresses: %w", node, err)
		}
	}
	return nil
}
