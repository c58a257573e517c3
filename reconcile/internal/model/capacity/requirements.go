package capacity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

// requirements describes the resources and features that a module needs from a node.
type requirements struct {
	manifest     string // digest of the manifest that these requirements come from
	amounts      placement.Amounts
	assumed      placement.Amounts // the part of amounts that excludes no node
	claims       []string
	devices      []placement.DeviceRequest
	capabilities []string
	platforms    []string // empty means any platform
	unrunnable   bool     // true if no single platform can run all of the module's artifacts
	images       []string
}

// defaultAmounts is the CPU and memory that the scheduler assumes for a container or service without limits.
// With zero, all of them would land on one node. They never exclude a node: see [placement.Request.Assumed].
var defaultAmounts = placement.Amounts{CPU: 50, Memory: 64 << 20}

// manifestRequirements derives a module's requirements from its manifest and its numbers of copies.
func manifestRequirements(digest string, document schema.Manifest, counts map[string]int) requirements {
	n := requirements{manifest: digest, capabilities: document.Capabilities, devices: deviceRequestsFromClaims(document)}
	for _, claim := range document.Claims {
		if label := compose.ClaimLabel(claim); label != "" {
			n.claims = append(n.claims, label)
		}
	}
	n.platforms, n.unrunnable = commonPlatforms(document.Artifacts)
	for _, r := range copies.Resize(document.Resources, counts) {
		if r.Image != "" && !slices.Contains(n.images, r.Image) {
			n.images = append(n.images, r.Image)
		}
		if r.Type != schema.TypeContainer && r.Type != schema.TypeService {
			continue
		}
		amounts, assumed := defaultAmounts, defaultAmounts
		if r.Limits != nil && r.Limits.CPUs > 0 {
			amounts.CPU, assumed.CPU = int64(r.Limits.CPUs*1000), 0
		}
		if r.Limits != nil && r.Limits.Memory > 0 {
			amounts.Memory, assumed.Memory = r.Limits.Memory, 0
		}
		if guest, isVM := vm.ConfigOf(r); isVM { // the file is sparse, so it may be larger than the node's disk
			amounts.Disk, assumed.Disk = guest.Disk, guest.Disk
		}
		n.amounts, n.assumed = n.amounts.Plus(amounts), n.assumed.Plus(assumed)
	}
	return n
}

// assumedUnless returns the assumed amounts of the resources for which a reservation names none.
func (n requirements) assumedUnless(wanted placement.Amounts) placement.Amounts {
	assumed := n.assumed
	if wanted.CPU > 0 {
		assumed.CPU = 0
	}
	if wanted.Memory > 0 {
		assumed.Memory = 0
	}
	if wanted.Disk > 0 {
		assumed.Disk = 0
	}
	return assumed
}

// deviceRequestsFromClaims converts a manifest's device claims to the scheduler's device requests.
func deviceRequestsFromClaims(document schema.Manifest) (requests []placement.DeviceRequest) {
	for _, claim := range document.Claims {
		if claim.Device != "" {
			requests = append(requests, placement.DeviceRequest{Class: claim.Device, Count: max(1, claim.Count), Topology: claim.Topology})
		}
	}
	return requests
}

// commonPlatforms returns the os/arch pairs that all the artifacts support, ignoring platform-independent
// artifacts. An empty result means that any platform will do, unless disjoint is true: then no platform suits
// all artifacts.
func commonPlatforms(artifacts map[string]schema.Built) (common []string, disjoint bool) {
	for _, artifact := range artifacts {
		var built []string
		for _, platform := range artifact.Platforms {
			parts := strings.Split(platform, "/") // drop the variant (v8 in linux/arm64/v8), because nodes do not report it
			built = append(built, strings.Join(parts[:min(2, len(parts))], "/"))
		}
		if len(built) == 0 {
			continue
		}
		if common == nil {
			common = built
		} else if common = slices.DeleteFunc(common, func(p string) bool { return !slices.Contains(built, p) }); len(common) == 0 {
			return nil, true
		}
	}
	slices.Sort(common)
	return slices.Compact(common), false
}

// loadRequirements returns what a module needs from a node. pinnedDigest selects the module's manifest; ""
// means the newest. If the module cannot run on any node, the returned string says why, for example that it
// has not been built.
func loadRequirements(ctx context.Context, tx pgx.Tx, module, pinnedDigest string) (requirements, string, error) {
	if module == "" {
		return requirements{}, "", nil
	}
	var digest string
	var counts api.ContainerCounts
	err := tx.QueryRow(ctx, `
SELECT coalesce((SELECT digest FROM mesh.manifest_documents WHERE module = $1 AND digest = $2), digest), `+inventory.CountsSQL("$1")+`
FROM mesh.manifests WHERE module = $1`,
		module, pinnedDigest).Scan(&digest, &counts)
	if errors.Is(err, pgx.ErrNoRows) {
		return requirements{}, module + " is not built yet: mesh build --behind", nil
	}
	if err != nil {
		return requirements{}, "", fmt.Errorf("look up the manifest for module %s: %w", module, err)
	}
	documents, err := inventory.Documents(ctx, tx, []string{digest})
	if err != nil {
		return requirements{}, "", err
	}
	needs := manifestRequirements(digest, documents[digest], counts.Copies)
	if needs.unrunnable {
		return needs, "the artifacts of " + module + " have no platform in common: build them for the same platform", nil
	}
	return needs, "", nil
}

// placementRequest converts the reservation to a request for [placement.Plan]. peers lists the nodes that
// already have a replica of the reservation's module.
func (r *reservation) placementRequest(n requirements, peers []string) placement.Request {
	w := r.Wanted
	request := placement.Request{
		Tenant: w.Tenant, Pool: poolNameOrDefault(w), Project: w.Project, Reservation: r.ID, Module: r.Module,
		Devices: r.mergeDeviceRequests(n.devices), Resources: r.effectiveAmounts(n), Assumed: n.assumedUnless(w.Resources), WholeNode: w.WholeNode,
		Claims: n.claims, Platforms: n.platforms, Images: n.images,
		Capabilities: slices.Concat(n.capabilities, w.Capabilities), Topology: w.Topology, Apart: w.Apart, Peers: peers,
		During: r.period(), Priority: w.Priority, ExcludeNodes: w.Exclude, NodeLabels: w.Where,
	}
	if r.workload != nil {
		request.Module, request.Images = r.workload.Module, r.workload.Images
	}
	if w.Gang > 0 {
		request.Gang = &placement.Gang{Size: w.Gang}
	}
	return request
}

// quotaDemand returns how much of its tenant's quota the reservation uses, keyed by quota name such as "cpu"
// or "memory".
func (r *reservation) quotaDemand(n requirements) map[string]int64 {
	size := int64(r.nodeCount())
	amounts := r.effectiveAmounts(n)
	demand := map[string]int64{"reservations": 1, "cpu": size * amounts.CPU, "memory": size * amounts.Memory, "disk": size * amounts.Disk}
	if r.Wanted.WholeNode {
		demand["nodes"] = size
	}
	for _, d := range r.mergeDeviceRequests(n.devices) {
		demand[d.Class] += size * int64(d.Count)
	}
	maps.DeleteFunc(demand, func(_ string, amount int64) bool { return amount == 0 })
	return demand
}

// effectiveAmounts returns the CPU, memory and disk to reserve. Each amount comes from the reservation if it
// is set there, and otherwise from n, the module's own requirements.
func (r *reservation) effectiveAmounts(n requirements) placement.Amounts {
	a := r.Wanted.Resources
	return placement.Amounts{CPU: cmp.Or(a.CPU, n.amounts.CPU), Memory: cmp.Or(a.Memory, n.amounts.Memory), Disk: cmp.Or(a.Disk, n.amounts.Disk)}
}

// mergeDeviceRequests combines the reservation's device requests with those of its module (claims). For each
// device class the larger count wins: requests for 2 GPUs and 1 GPU merge to 2, not 3. The reservation's
// device constraints still apply.
func (r *reservation) mergeDeviceRequests(claims []placement.DeviceRequest) []placement.DeviceRequest {
	requests := slices.Clone(r.Wanted.Devices)
	for _, claim := range claims {
		first := slices.IndexFunc(requests, func(d placement.DeviceRequest) bool { return d.Class == claim.Class })
		if first < 0 {
			requests = append(requests, claim)
			continue
		}
		missing := claim.Count
		for i, d := range requests {
			if d.Class == claim.Class {
				missing -= d.Count
				requests[i].Topology = cmp.Or(d.Topology, claim.Topology)
			}
		}
		requests[first].Count += max(0, missing)
	}
	return requests
}

func countDevices(requests []placement.DeviceRequest) (count int) {
	for _, d := range requests {
		count += d.Count
	}
	return count
}

// isStateful reports whether the reservation's module has data on one of its nodes.
func (r *reservation) isStateful(ctx context.Context, tx pgx.Tx) (bool, error) {
	if r.State != api.ReservationBound {
		return false, nil
	}
	for _, node := range r.nodeNames() {
		if data, err := inventory.LocalData(ctx, tx, r.Module, node); err != nil || len(data) > 0 {
			return len(data) > 0, err
		}
	}
	return false, nil
}

// excludeStatefulReservations drops the reservations of modules that store data on their node. The scheduler
// must not move those modules automatically.
func excludeStatefulReservations(ctx context.Context, tx pgx.Tx, all []reservation) ([]reservation, error) {
	var movable []reservation
	for _, r := range all {
		stateful, err := r.isStateful(ctx, tx)
		if err != nil {
			return nil, err
		}
		if !stateful {
			movable = append(movable, r)
		}
	}
	return movable, nil
}
