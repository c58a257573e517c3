package capacity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

// deviceClaimant is an assigned module that claims or holds devices.
type deviceClaimant struct {
	module, node string
	manifest     schema.Manifest
	requests     []placement.DeviceRequest
	period       placement.During
	held         []int64      // IDs of the module's booked devices; read before the node was locked, so possibly stale
	reservation  *reservation // nil unless the scheduler placed the module
}

// Book updates the device bookings on node to match the modules' manifests. It returns the modules whose
// device claims cannot be met.
func (c *Capacity) Book(ctx context.Context, tx pgx.Tx, node string, manifests map[string]schema.Manifest) ([]api.Blocked, error) {
	claimants, err := c.findModulesClaimingDevices(ctx, tx, node, manifests)
	if err != nil || len(claimants) == 0 {
		return nil, err
	}
	if current, err := deviceBookingsMatchClaims(ctx, tx, node, claimants); err != nil || current {
		return nil, err
	}
	var overQuota []api.Blocked
	var admitted []deviceClaimant
	for _, m := range claimants { // check quotas before locking the node, because taking the locks in the other order could deadlock
		var refusal *api.Error
		switch err := m.checkQuota(ctx, tx); {
		case errors.As(err, &refusal):
			overQuota = append(overQuota, m.deviceUnavailableReason(refusal.Message, refusal.Remedy))
		case err != nil:
			return nil, err
		default:
			admitted = append(admitted, m)
		}
	}
	if _, err := tx.Exec(ctx, lockNodesSQL, []string{node}); err != nil {
		return nil, fmt.Errorf("acquire the database lock for reserving devices on node %s: %w", node, err)
	}
	unmet, err := c.bookClaimedDevices(ctx, tx, admitted)
	return append(overQuota, unmet...), err
}

// deviceBookingsMatchClaims reports whether each module in claimants has booked exactly the devices that it
// claims.
//
// Taking the node's booking lock here could deadlock. The caller has already locked the node's database rows.
// Another transaction may hold the booking lock while it waits for those rows.
func deviceBookingsMatchClaims(ctx context.Context, tx pgx.Tx, node string, claimants []deviceClaimant) (bool, error) {
	nodes, err := readNodes(ctx, tx, []string{node})
	if err != nil || len(nodes) == 0 {
		return false, err
	}
	return !slices.ContainsFunc(claimants, func(m deviceClaimant) bool {
		release, add, shortage := m.computeBookingChanges(nodes[0].Atoms, m.held)
		return shortage != "" || len(release)+len(add) > 0
	}), nil
}

// findModulesClaimingDevices returns the node's modules that request devices or still hold device bookings,
// sorted by name. A module is omitted if its bookings are managed by reconcileReservations.
func (c *Capacity) findModulesClaimingDevices(ctx context.Context, tx pgx.Tx, node string, manifests map[string]schema.Manifest) ([]deviceClaimant, error) {
	bookings, err := readDeviceBookings(ctx, tx, node)
	if err != nil {
		return nil, err
	}
	var claimants []deviceClaimant
	for _, module := range slices.Sorted(maps.Keys(manifests)) {
		claims, held := deviceRequestsFromClaims(manifests[module]), deviceIDsHeldBy(bookings, module)
		if len(claims)+len(held) == 0 {
			continue
		}
		m := deviceClaimant{module: module, node: node, manifest: manifests[module], requests: claims, held: held}
		m.period.From = c.ext.Clock.Now()
		if err := m.loadReservation(ctx, tx); err != nil {
			return nil, err
		}
		expired := !m.period.To.IsZero() && !m.period.To.After(m.period.From)
		onlyReserved := len(claims) == 0 && len(held) == countDevices(m.requests)
		if !expired && !onlyReserved { // otherwise, leave the module's devices to reconcileReservations
			claimants = append(claimants, m)
		}
	}
	return claimants, nil
}

func deviceIDsHeldBy(bookings []deviceBooking, module string) (ids []int64) {
	for _, b := range bookings {
		if b.Module == module {
			ids = append(ids, b.Atom)
		}
	}
	return ids
}

// loadReservation looks up the module's active reservation on the node. If there is one, it updates m with
// that reservation's device requests and end time.
func (m *deviceClaimant) loadReservation(ctx context.Context, tx pgx.Tx) error {
	found, err := readReservations(ctx, tx, `
WHERE r.module = $1 AND r.ended_at IS NULL AND (r.state = 'bound' OR r.starts_at <= mesh.mesh_now())
  AND EXISTS (SELECT FROM mesh.allocations l WHERE l.reservation = r.id AND l.node = $2)`, m.module, m.node)
	if err != nil {
		return err
	}
	if len(found) > 0 {
		r := &found[0]
		m.reservation, m.requests, m.period.To = r, r.mergeDeviceRequests(m.requests), r.Wanted.To
	}
	return nil
}

// allocationOnNode returns the capacity that is reserved for the module on m.node, or the zero value if there
// is none.
func (m deviceClaimant) allocationOnNode() api.Allocation {
	for _, a := range m.reservation.Allocations {
		if a.Node == m.node {
			return a
		}
	}
	return api.Allocation{}
}

// checkQuota returns an error if the additional devices that the module needs would exceed its tenant's
// quota. Modules without a reservation are exempt.
func (m deviceClaimant) checkQuota(ctx context.Context, tx pgx.Tx) error {
	r := m.reservation
	if r == nil {
		return nil
	}
	wanted, held, increase := map[string]int64{}, map[string]int64{}, map[string]int64{}
	for _, d := range m.requests {
		wanted[d.Class] += int64(d.Count)
	}
	for _, d := range m.allocationOnNode().Devices {
		held[d.Class]++
	}
	for class := range demandIncrease(wanted, held) {
		increase[class] = wanted[class]*int64(r.nodeCount()) - r.demand[class] // devices needed on all of the reservation's nodes, minus those already counted against the quota
	}
	if len(increase) == 0 {
		return nil
	}
	return checkDemandWithinQuota(ctx, tx, r.Wanted.Tenant, increase)
}

// bookClaimedDevices reserves devices for the modules on one node, and returns the modules that could not get
// theirs. The caller must have locked the node.
//
// Updating one module's reservation can free a device for another module, so failures are retried until a
// pass makes no progress.
func (c *Capacity) bookClaimedDevices(ctx context.Context, tx pgx.Tx, claimants []deviceClaimant) ([]api.Blocked, error) {
	const remedy = "free a device (mesh capacity lists the holders), use another node, or lower the claim in module.json"
	for {
		var waiting []deviceClaimant
		var unmet []api.Blocked
		for _, m := range claimants {
			shortage, err := c.rebookDevices(ctx, tx, m)
			if err != nil {
				return nil, err
			}
			if shortage != "" {
				waiting, unmet = append(waiting, m), append(unmet, m.deviceUnavailableReason(shortage, remedy))
			}
		}
		if len(waiting) == len(claimants) {
			return unmet, nil
		}
		claimants = waiting
	}
}

// rebookDevices books exactly the devices that a module requests. If too few are free, it changes nothing and
// describes the shortage.
func (c *Capacity) rebookDevices(ctx context.Context, tx pgx.Tx, m deviceClaimant) (shortage string, err error) {
	nodes, err := readNodes(ctx, tx, []string{m.node})
	if err != nil || len(nodes) == 0 {
		return "", err
	}
	bookings, err := readDeviceBookings(ctx, tx, m.node)
	if err != nil {
		return "", err
	}
	release, add, shortage := m.computeBookingChanges(nodes[0].Atoms, deviceIDsHeldBy(bookings, m.module))
	if shortage != "" || len(release)+len(add) == 0 {
		return shortage, nil
	}
	if err := m.updateDeviceBookings(ctx, tx, release, add); err != nil || len(release) == 0 {
		return "", err
	}
	return "", scheduleReconcile(ctx, c.ext, tx, time.Time{}) // a pending reservation may fit now
}

// computeBookingChanges compares the devices that the module holds with those it needs. It returns the IDs of
// the devices to release and to add. If too few devices are available, shortage describes what is missing.
func (m deviceClaimant) computeBookingChanges(devices []placement.Atom, held []int64) (release, add []int64, shortage string) {
	picked, shortage := m.pickDevices(devices, held)
	if m.reservation == nil || !m.reservation.Wanted.WholeNode {
		release = subtractIDs(held, picked)
	}
	return release, subtractIDs(picked, held), shortage
}

// pickDevices chooses the devices to book for the module. It prefers devices that the module already holds,
// because switching devices recreates its containers. Next it prefers devices whose paths appear in the
// module's manifest.
func (m deviceClaimant) pickDevices(devices []placement.Atom, held []int64) (picked []int64, shortage string) {
	rank := func(a placement.Atom) int {
		switch {
		case slices.Contains(held, a.ID):
			return 0
		case manifestUsesDevicePath(m.manifest, a.Name):
			return 1
		}
		return 2
	}
	devices = slices.SortedStableFunc(slices.Values(devices), func(a, b placement.Atom) int { return cmp.Compare(rank(a), rank(b)) })
	node := &placement.Node{ID: m.node}
	for i, a := range devices {
		if slices.Contains(held, a.ID) {
			a.Held = nil
		}
		a.Held = slices.DeleteFunc(slices.Clone(a.Held), func(h placement.Held) bool {
			return h.By == m.module && !h.During.From.After(m.period.From) // ignore the module's own current bookings, such as one for another device file of the same GPU
		})
		a.ID = int64(i) // renumber by preference, because placement.Plan picks the lowest IDs first
		node.Atoms = append(node.Atoms, a)
	}
	result := placement.Plan(placement.Request{Devices: m.requests, During: m.period}, []*placement.Node{node}, placement.Options{})
	if len(result.Chosen) == 0 {
		return nil, result.Rejected[0].Reason
	}
	for _, a := range result.Chosen[0].Atoms {
		picked = append(picked, devices[a.ID].ID)
	}
	return picked, ""
}

func manifestUsesDevicePath(manifest schema.Manifest, path string) bool {
	for _, resource := range manifest.Resources {
		for _, device := range resource.Devices {
			if hostPath, _, _ := strings.Cut(device, ":"); hostPath == path {
				return true
			}
		}
	}
	return false
}

// subtractIDs returns the elements of a that are not in b.
func subtractIDs(a, b []int64) []int64 {
	return slices.DeleteFunc(slices.Clone(a), func(id int64) bool { return slices.Contains(b, id) })
}

func (m deviceClaimant) deviceUnavailableReason(cause, remedy string) api.Blocked {
	counts := make([]string, len(m.requests))
	for i, d := range m.requests {
		counts[i] = fmt.Sprintf("%d %s", d.Count, d.Class)
	}
	return api.Blocked{
		Module: m.module, Reason: compose.DeviceUnavailable, Remedy: remedy,
		Message: fmt.Sprintf("cannot book %s for module %s on node %s: %s", strings.Join(counts, " and "), m.module, m.node, cause),
	}
}
