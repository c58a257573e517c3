package capacity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

// needs are what a module takes of a node.
type needs struct {
	manifest     string // the digest that all this follows from
	amounts      placement.Amounts
	claims       []string
	capabilities []string
	platforms    []string // none is any
	images       []string
}

// unlimited is what a container or service counts that has no limit: little, so that small machines take
// several, and more than nothing, so that not all go to one.
var unlimited = placement.Amounts{CPU: 50, Memory: 64 << 20}

// known keeps what follows from a manifest, by its digest.
var known sync.Map

// needsIn finds in a manifest what its module needs.
func needsIn(digest string, document schema.Manifest) needs {
	if n, ok := known.Load(digest); ok {
		return n.(needs)
	}
	n := needs{manifest: digest, capabilities: document.Capabilities}
	for _, claim := range document.Claims {
		if label := compose.ClaimLabel(claim); label != "" {
			n.claims = append(n.claims, label)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(document.Artifacts)) {
		built := document.Artifacts[name].Platforms
		switch {
		case len(built) == 0:
		case n.platforms == nil:
			n.platforms = slices.Clone(built)
		default:
			n.platforms = slices.DeleteFunc(n.platforms, func(p string) bool { return !slices.Contains(built, p) })
		}
	}
	for _, r := range document.Resources {
		if r.Image != "" && !slices.Contains(n.images, r.Image) {
			n.images = append(n.images, r.Image)
		}
		if r.Type != schema.TypeContainer && r.Type != schema.TypeService {
			continue
		}
		amounts := unlimited
		if r.Limits != nil && r.Limits.CPUs > 0 {
			amounts.CPU = int64(r.Limits.CPUs * 1000)
		}
		if r.Limits != nil && r.Limits.Memory > 0 {
			amounts.Memory = r.Limits.Memory
		}
		n.amounts = n.amounts.Plus(amounts)
	}
	known.Store(digest, n)
	return n
}

// needsOf reads what the manifest of a module needs that it is pinned to, or else its newest, and why it cannot be
// placed yet: nobody knows what it needs before it is built.
func needsOf(ctx context.Context, tx pgx.Tx, module, at string) (needs, string, error) {
	if module == "" {
		return needs{}, "", nil
	}
	var digest string
	err := tx.QueryRow(ctx, `
SELECT coalesce((SELECT digest FROM mesh.manifest_documents WHERE module = $1 AND digest = $2), digest) FROM mesh.manifests WHERE module = $1`, module, at).Scan(&digest)
	if errors.Is(err, pgx.ErrNoRows) {
		return needs{}, module + " is not built yet: mesh build --behind", nil
	}
	if err != nil {
		return needs{}, "", fmt.Errorf("read the manifest of %s: %w", module, err)
	}
	documents, err := inventory.Documents(ctx, tx, []string{digest})
	return needsIn(digest, documents[digest]), "", err
}

// request is what a reservation asks of the planner. Peers are the nodes that have its module already.
func (r *reservation) request(n needs, peers []string) placement.Request {
	w := r.Wanted
	request := placement.Request{
		Tenant: w.Tenant, Pool: poolOf(w), Project: w.Project, Reservation: r.ID, Module: r.Module,
		Devices: w.Devices, Resources: r.amounts(n), WholeNode: w.WholeNode, Claims: n.claims, Platforms: n.platforms, Images: n.images,
		Capabilities: slices.Concat(n.capabilities, w.Capabilities), Topology: w.Topology, Apart: w.Apart, Peers: peers,
		During: r.during(), Priority: w.Priority, ExcludeNodes: w.Exclude, NodeLabels: w.Where,
	}
	if w.Gang > 0 {
		request.Gang = &placement.Gang{Size: w.Gang}
	}
	return request
}

// demands is what a reservation takes of its tenant's quota.
func (r *reservation) demands(n needs) map[string]int64 {
	size := int64(r.size())
	amounts := r.amounts(n)
	demand := map[string]int64{"reservations": 1, "cpu": size * amounts.CPU, "memory": size * amounts.Memory, "disk": size * amounts.Disk}
	if r.Wanted.WholeNode {
		demand["nodes"] = size
	}
	for _, d := range r.Wanted.Devices {
		demand[d.Class] += size * int64(d.Count)
	}
	maps.DeleteFunc(demand, func(_ string, amount int64) bool { return amount == 0 })
	return demand
}

// amounts are what was asked for, and of what was not what the module needs.
func (r *reservation) amounts(n needs) placement.Amounts {
	a := r.Wanted.Resources
	return placement.Amounts{CPU: cmp.Or(a.CPU, n.amounts.CPU), Memory: cmp.Or(a.Memory, n.amounts.Memory), Disk: cmp.Or(a.Disk, n.amounts.Disk)}
}

// stateful reports whether the reservation's module has data on one of its nodes.
func (r *reservation) stateful(ctx context.Context, tx pgx.Tx) (bool, error) {
	if r.State != api.ReservationBound {
		return false, nil
	}
	for _, node := range r.nodes() {
		if data, err := inventory.LocalData(ctx, tx, r.Module, node); err != nil || len(data) > 0 {
			return len(data) > 0, err
		}
	}
	return false, nil
}

// withoutStateful returns the reservations that the scheduler may move by itself.
func withoutStateful(ctx context.Context, tx pgx.Tx, all []reservation) ([]reservation, error) {
	var movable []reservation
	for _, r := range all {
		stateful, err := r.stateful(ctx, tx)
		if err != nil {
			return nil, err
		}
		if !stateful {
			movable = append(movable, r)
		}
	}
	return movable, nil
}
