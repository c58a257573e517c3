package state

import (
	"math"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

// linkedToAll is a suffix for the name of a device interconnect. For example, "nvlink-all" requests devices
// that are all connected to each other by NVLink.
const linkedToAll = "-all"

// toMeshPlacement converts a placement request to its mesh.json form.
func toMeshPlacement(p api.PlaceIn) schema.MeshPlacement {
	w := p.Wanted
	out := schema.MeshPlacement{
		Module: p.Module, Pool: p.Pool, Tenant: p.Tenant, Project: w.Project, Replicas: *p.Replicas, Spread: w.Apart, Where: w.Where, Exclude: w.Exclude,
		Capabilities: w.Capabilities, CPUs: float64(w.Resources.CPU) / 1000, Memory: w.Resources.Memory, Disk: w.Resources.Disk,
		WholeNode: w.WholeNode, Priority: w.Priority, Spot: w.Spot, From: w.From, To: w.To, Settings: p.Settings, Bindings: p.Bindings, At: p.At,
		Heal: p.Heal != nil && *p.Heal, Overrides: configsOf(p),
	}
	if out.Pool == schema.DefaultPool {
		out.Pool = ""
	}
	for _, d := range w.Devices {
		out.Devices = append(out.Devices, schema.MeshDevice{
			Class: d.Class, Count: d.Count, Where: d.Selector, Linked: strings.TrimSuffix(d.Topology, linkedToAll), Sharing: d.Sharing,
		})
	}
	return out
}

// toPlaceRequest converts a mesh.json placement to an API request.
func toPlaceRequest(p schema.MeshPlacement) api.PlaceIn {
	w := api.Wanted{
		Project: p.Project, Where: p.Where, Exclude: p.Exclude, Capabilities: p.Capabilities, Apart: p.Spread,
		Resources: placement.Amounts{CPU: int64(math.Round(p.CPUs * 1000)), Memory: p.Memory, Disk: p.Disk},
		WholeNode: p.WholeNode, Priority: p.Priority, Spot: p.Spot, From: p.From, To: p.To,
	}
	for _, d := range p.Devices {
		request := placement.DeviceRequest{Class: d.Class, Count: d.Count, Selector: d.Where, Sharing: d.Sharing}
		if d.Linked != "" {
			request.Topology = d.Linked + linkedToAll
		}
		w.Devices = append(w.Devices, request)
	}
	perNode := map[string]api.Assignment{}
	for node, override := range p.Overrides {
		perNode[node] = api.Assignment{Settings: override.Settings, Bindings: override.Bindings, At: override.At}
	}
	return api.PlaceIn{
		Module: p.Module, Pool: p.Pool, Tenant: p.Tenant, Replicas: &p.Replicas, Wanted: &w, Heal: &p.Heal,
		Settings: p.Settings, Bindings: p.Bindings, At: p.At, PerNode: perNode,
	}
}

// recordPlacementChanges records the placements to add, update and remove.
func (d *changeSet) recordPlacementChanges(current snapshot, document []schema.MeshPlacement) {
	existing := map[string]schema.MeshPlacement{}
	for _, p := range current.placements {
		existing[p.Name()] = p
	}
	d.owner.addList("placement")
	for _, p := range document {
		if !p.To.IsZero() && !p.To.After(current.readAt) {
			continue // treat an expired placement as absent
		}
		p = toMeshPlacement(toPlaceRequest(current.withImpliedOverrides(p))) // round CPUs to millicores, as they are stored
		d.owner.markStated("placement", p.Name())
		before, known := existing[p.Name()]
		delete(existing, p.Name())
		if !p.From.After(current.readAt) || (known && before.From.IsZero()) { // a placement's start time is not stored once it has started, so do not compare it
			p.From = time.Time{}
		}
		before, after := current.replicas[p.Name()].align(before, p)
		if !known {
			d.addModuleChange(p.Module, api.StateAdd, "placement", p.Name(), describeFieldChanges(nil, flattenPlacement(p)))
		} else if detail := describeFieldChanges(flattenPlacement(before), flattenPlacement(after)); detail != "" {
			d.addModuleChange(p.Module, api.StateUpdate, "placement", p.Name(), detail)
		} else if d.replicaTakenOver[p.Module] {
			d.addModuleChange(p.Module, api.StateUpdate, "placement", p.Name(), "replace the replica that is now assigned explicitly")
		} else {
			continue
		}
		d.place = append(d.place, toPlaceRequest(p))
	}
	for _, p := range current.placements {
		if _, left := existing[p.Name()]; left && d.mayRemove(p.Module, "placement", p.Name()) {
			d.unplace = append(d.unplace, api.PlaceIn{Module: p.Module, Pool: p.Pool, Tenant: p.Tenant, Replicas: new(int)})
			d.addModuleChange(p.Module, api.StateRemove, "placement", p.Name(), "")
		}
	}
}

// flattenPlacement returns a placement's fields as strings, keyed by JSON path. It omits the module and pool
// fields, which are the placement's identity.
func flattenPlacement(p schema.MeshPlacement) map[string]string {
	p.Pool, p.From, p.To = "", toDatabaseTime(p.From), toDatabaseTime(p.To)
	return flatten(p, "module")
}

// toDatabaseTime converts t to the zone and precision that the database stores.
func toDatabaseTime(t time.Time) time.Time { return t.UTC().Truncate(time.Microsecond) }
