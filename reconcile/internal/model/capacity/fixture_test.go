package capacity_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/reconcile/simulator"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { simulator.Main(m) }

const gib = 1 << 30

// mesh is a simulated control plane with the capacity extension. Its nodes report only when the test calls
// sendReports.
type mesh struct {
	*simulator.Simulation
	t        testing.TB
	machines map[string]*schema.Report
}

// setup holds the options that a test can change in newMesh.
type setup struct {
	capacity capacity.Config
	parts    []extension.Part
	more     []extension.Extension
}

func newMesh(t testing.TB, change func(*setup)) *mesh {
	t.Helper()
	m := &mesh{t: t, machines: map[string]*schema.Report{}}
	var options setup
	var seedMu sync.Mutex
	options.capacity.Seed = func() uint64 {
		seedMu.Lock()
		defer seedMu.Unlock()
		return m.Random().Uint64()
	}
	if change != nil {
		change(&options)
	}
	capacityExt, err := capacity.New(options.capacity)
	if err != nil {
		t.Fatal(err)
	}
	inventoryExt := inventory.New(inventory.Config{}).Extension()
	inventoryExt.Start, inventoryExt.Stop, inventoryExt.Reconcilers, inventoryExt.SelfCheck = nil, nil, nil, nil // disable the parts that need a broker
	m.Simulation = simulator.New(t, extension.Config{
		Parts: options.parts, Extensions: slices.Concat([]extension.Extension{
			{Name: "others", Catalog: extension.Catalog{Actions: []string{api.NodeList.Action}, ResourceTypes: []string{"module"}}},
			nodehealth.Extension(), inventoryExt, capacityExt.Extension(), tenancy.Extension(), secrets.New(secrets.Config{Mesh: "lab", Key: make([]byte, 32)}).Extension(),
		}, options.more),
	})
	return m
}

// addNode adds a node with 8 cores, 16 GiB and the given number of GPUs, and sends its first report.
// editReport may be nil.
func (m *mesh) addNode(name string, gpus int, editReport func(*schema.Report)) {
	m.t.Helper()
	m.inTx(func(tx pgx.Tx) error {
		return inventory.PutNode(m.t.Context(), tx, api.NodeAddIn{
			Name: name, Address: "10.0.0.1", Identity: make([]byte, 32), SealingKey: []byte(fmt.Sprintf("%-32s", name)),
		})
	})
	r := &schema.Report{Schema: 1, Node: name, Capabilities: []string{schema.CapabilityContainers},
		Agent: schema.Agent{Platform: "linux/amd64"}, Inventory: map[string]json.RawMessage{}}
	m.machines[name] = r
	devices := make([]schema.Device, gpus)
	for i := range devices {
		devices[i] = schema.Device{Class: "gpu", Path: fmt.Sprintf("/dev/dri/renderD%d", 128+i)}
	}
	m.setInventory(name, schema.InventoryCapacity, schema.Capacity{CPU: 8000, Memory: 16 * gib})
	m.setInventory(name, schema.InventoryDevices, devices)
	if editReport != nil {
		editReport(r)
	}
	m.sendReports(name)
}

// setInventory sets one entry of Report.Inventory, such as the device list, in the node's future reports.
func (m *mesh) setInventory(node, key string, value any) {
	m.t.Helper()
	text, err := json.Marshal(value)
	if err != nil {
		m.t.Fatal(err)
	}
	m.machines[node].Inventory[key] = text
}

// sendReports sends a report from each named node, or from all nodes if none is named.
func (m *mesh) sendReports(names ...string) {
	m.t.Helper()
	for name, r := range m.machines {
		if len(names) > 0 && !slices.Contains(names, name) {
			continue
		}
		r.Sequence++
		r.Agent.Clock = m.Now()
		m.inTx(func(tx pgx.Tx) error {
			return inventory.Report(m.t.Context(), m.Context(), tx, r.WithProtocol(schema.Protocol))
		})
	}
	m.Settle()
}

// advanceClockWithHeartbeats advances the clock while all nodes except the silent ones keep reporting.
func (m *mesh) advanceClockWithHeartbeats(by time.Duration, silent ...string) {
	m.t.Helper()
	for ; by > 0; by -= 40 * time.Second {
		m.Advance(min(by, 40*time.Second))
		for name := range m.machines {
			if !slices.Contains(silent, name) {
				m.sendReports(name)
			}
		}
	}
}

// recordBuild stores a new manifest for module, as if it had been built.
func (m *mesh) recordBuild(module string, change func(*schema.Manifest)) (digest string) {
	m.t.Helper()
	manifest := reconciletest.Manifest(module, fmt.Sprint(m.Random().Uint64()), change)
	document, err := schema.Canonical(manifest)
	if err != nil {
		m.t.Fatal(err)
	}
	digest = schema.Digest(document)
	m.inTx(func(tx pgx.Tx) error {
		return errors.Join(inventory.RecordManifest(m.t.Context(), tx, digest, manifest, "b"), inventory.InvalidateUsers(m.t.Context(), m.Context(), tx, module))
	})
	m.Settle()
	return digest
}

func withPortClaim(port int) func(*schema.Manifest) {
	return func(document *schema.Manifest) { document.Claims = []schema.Claim{{Port: port}} }
}

func (m *mesh) inTx(fn func(pgx.Tx) error) {
	m.t.Helper()
	if err := m.Context().Transact(m.t.Context(), fn); err != nil {
		m.t.Fatal(err)
	}
}

func (m *mesh) exec(sql string, args ...any) {
	m.t.Helper()
	if _, err := m.Store.Exec(m.t.Context(), sql, args...); err != nil {
		m.t.Fatal(err)
	}
}

func (m *mesh) queryInt(sql string, args ...any) (n int) {
	m.t.Helper()
	if err := m.Store.QueryRow(m.t.Context(), sql, args...).Scan(&n); err != nil {
		m.t.Fatal(err)
	}
	return n
}

func mustCall[In, Out any](m *mesh, c api.Call[In, Out], in In) Out {
	m.t.Helper()
	out, err := c.Do(m.t.Context(), m, in)
	if err != nil {
		m.t.Fatalf("%s.%s: %v", c.Group, c.Method, err)
	}
	return out
}

func expectAPIError[In, Out any](m *mesh, c api.Call[In, Out], in In, code string, substrings ...string) {
	m.t.Helper()
	_, err := c.Do(m.t.Context(), m, in)
	var apiErr *api.Error
	if !errors.As(err, &apiErr) || apiErr.Code != code {
		m.t.Errorf("%s.%s: error = %v, want %s", c.Group, c.Method, err, code)
		return
	}
	for _, want := range substrings {
		if !strings.Contains(apiErr.Message, want) {
			m.t.Errorf("%s.%s: error %q does not contain %q", c.Group, c.Method, apiErr.Message, want)
		}
	}
}

// coresRequest returns a reservation request for n cores.
func coresRequest(n int64) api.ReservationIn {
	return api.ReservationIn{Wanted: api.Wanted{Resources: placement.Amounts{CPU: 1000 * n}}}
}

// gpuRequest returns a reservation request for n GPUs on one node.
func gpuRequest(n int) api.ReservationIn {
	return api.ReservationIn{Wanted: api.Wanted{Devices: []placement.DeviceRequest{{Class: "gpu", Count: n}}}}
}

func (m *mesh) reserve(in api.ReservationIn) api.Reservation {
	m.t.Helper()
	return mustCall(m, api.ReservationCreate, in)
}

func (m *mesh) getReservation(id string) api.Reservation {
	m.t.Helper()
	return mustCall(m, api.ReservationShow, api.ReservationRef{ID: id})
}

// reservedNodes returns the sorted nodes of the reservations, with "-" for each one that is not placed.
func reservedNodes(reservations ...api.Reservation) []string {
	var names []string
	for _, r := range reservations {
		if len(r.Allocations) == 0 {
			names = append(names, "-")
		}
		for _, a := range r.Allocations {
			names = append(names, a.Node)
		}
	}
	slices.Sort(names)
	return names
}

// assignedNodes returns the nodes that module is assigned to.
func (m *mesh) assignedNodes(module string) []string {
	m.t.Helper()
	var names []string
	for _, a := range mustCall(m, api.AssignmentList, api.None{}).Assignments {
		if a.Module == module {
			names = append(names, a.Node)
		}
	}
	return names
}

func expectEqual[T any](t testing.TB, label string, got, want T) {
	t.Helper()
	if g, w := fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want); g != w {
		t.Errorf("%s: got %s, want %s", label, g, w)
	}
}
