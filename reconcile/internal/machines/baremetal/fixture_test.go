package baremetal

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/approvals"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
	"github.com/mesh-control/mesh/reconcile/internal/machines/dispatch"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/simulator"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { simulator.Main(m) }

const (
	siteMAC  = "52:54:00:00:00:ff"
	password = "bmc-password-Zq7"
)

var (
	macs        = map[string]string{"r1": "52:54:00:00:00:01", "r2": "52:54:00:00:00:02"}
	imageSource = "registry.mesh/modules/fleet/os@" + schema.Digest([]byte("os"))
)

// mesh is a simulated control plane with the site n1. The test plays the site, its ramdisks and the machines.
type mesh struct {
	*simulator.Simulation
	t *testing.T

	siteKey, ramdiskKey, ramdiskPublic []byte
	status                             netboot.Status
	table                              netboot.Table
	disks                              []api.HardwareDisk
	received                           []command.Order
	seed                               map[string]string
	failures                           map[string]string // by kind of command
	stalled                            bool              // ramdisks accept orders, but do not finish them
	sequence                           int64
}

func newMesh(t *testing.T, plugins ...extension.Extension) *mesh {
	t.Parallel()
	commands := dispatch.New(dispatch.Config{}).Extension()
	commands.Requires, commands.Catalog.ResourceTypes = nil, []string{"module"}
	commands.Reconcilers[0].Run = func(context.Context, *extension.Run, string) (string, error) { return extension.Done, nil }
	nodes := inventory.New(inventory.Config{Joining: inventory.Joining{Mesh: "test", Controller: "192.0.2.1:8443"}}).Extension()
	nodes.Start, nodes.Stop, nodes.Reconcilers, nodes.SelfCheck, nodes.AfterRestore, nodes.References = nil, nil, nil, nil, nil, nil
	nodes.Catalog.Actions = append(nodes.Catalog.Actions, api.NodeList.Action)
	m := &mesh{t: t, failures: map[string]string{}, Simulation: simulator.New(t, extension.Config{
		Extensions: []extension.Extension{nodes, tenancy.Extension(), approvals.Extension(1), iam.Extension(), commands, Extension()},
		Plugins:    append(plugins, extension.Plugin("acme", extension.Extension{Profiles: []extension.Profile{{Name: "gpu", Image: imageSource}}})),
	})}
	m.disks = []api.HardwareDisk{
		{Name: "vda", Serial: "A", Size: 1 << 30, SectorSize: 512, Head: "head-a"}, {Name: "vdb", Serial: "B", Size: 1 << 30, SectorSize: 512, Head: "head-b"},
	}
	m.rebootRamdisks()
	private, public, err := pki.NewSealingKey()
	m.check(err)
	m.siteKey = private
	m.exec(`INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint) VALUES ('n1', '', '', $1, '')`, public)
	m.exec(`INSERT INTO mesh.assignments (module, node, origin) VALUES ('mesh-netboot', 'n1', 'hand')`)
	m.transact(func(ctx context.Context, tx pgx.Tx) error {
		return errors.Join(
			inventory.RecordManifest(ctx, tx, schema.Digest([]byte("host")), schema.Manifest{
				Module: "host", Artifacts: map[string]schema.Built{"program": {Digest: schema.Digest(nil), Platforms: []string{"linux/amd64"}}},
			}, "b1"),
			inventory.RecordManifest(ctx, tx, schema.Digest([]byte("fleet")), schema.Manifest{Module: "fleet", Profiles: map[string]schema.BuiltProfile{
				"worker": {Image: imageSource, CloudInit: "#cloud-config\nruncmd: [date]\n", Labels: map[string]string{"rack": "b"}},
			}}, "b2"))
	})
	m.reportSite()
	return m
}

func (m *mesh) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *mesh) exec(sql string, args ...any) {
	m.t.Helper()
	_, err := m.Store.Exec(m.t.Context(), sql, args...)
	m.check(err)
}

func (m *mesh) transact(fn func(context.Context, pgx.Tx) error) {
	m.t.Helper()
	m.check(m.Context().Transact(m.t.Context(), func(tx pgx.Tx) error { return fn(m.t.Context(), tx) }))
}

func do[In, Out any](m *mesh, call api.Call[In, Out], in In) Out {
	m.t.Helper()
	out, err := call.Do(m.t.Context(), m, in)
	m.check(err)
	return out
}

func refused[In, Out any](m *mesh, call api.Call[In, Out], in In, want string) {
	m.t.Helper()
	if _, err := call.Do(m.t.Context(), m, in); asRefusal(err) == nil || !strings.Contains(err.Error(), want) {
		m.t.Errorf("%s(%+v) = %v, want an error with %q", call.Method, in, err, want)
	}
}

func (m *mesh) rebootRamdisks() {
	var err error
	m.ramdiskKey, m.ramdiskPublic, err = pki.NewSealingKey()
	m.check(err)
	for mac, report := range m.status.Machines {
		m.status.Machines[mac] = netboot.Machine{Operation: report.Operation}
	}
}

func (m *mesh) report(node string, sections map[string]any) {
	m.sequence++
	report := schema.Report{Node: node, Epoch: 1, Sequence: m.sequence, Inventory: map[string]json.RawMessage{}}
	for name, section := range sections {
		report.Inventory[name], _ = json.Marshal(section)
	}
	m.exec(`
INSERT INTO mesh.reports (node, epoch, sequence, seen, applied, body) VALUES ($1, 1, 1, 0, 0, $2) ON CONFLICT (node) DO UPDATE SET body = $2`, node, report)
	m.transact(func(ctx context.Context, tx pgx.Tx) error { return m.Context().HandleReport(ctx, tx, report) })
}

func (m *mesh) reportSite() {
	m.report("n1", map[string]any{netboot.InventoryStatus: m.status, netboot.InventoryMACs: []string{siteMAC}})
}

func (m *mesh) join(node, mac string) {
	m.joinWith(node, map[string]any{netboot.InventoryMACs: []string{mac}})
}

// joinWith adds a node that reports the given sections, or has no report.
func (m *mesh) joinWith(node string, sections map[string]any) {
	m.exec(`INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint) VALUES ($1, '', '', '', '')`, node)
	if sections != nil {
		m.report(node, sections)
	}
}

func uuidOf(mac string) string { return "abcdef00-0000-4000-8000-" + strings.ReplaceAll(mac, ":", "") }

func (m *mesh) forget(node string) { m.exec(`DELETE FROM mesh.nodes WHERE name = $1`, node) }

// tick lets the controller run, and then the site handle its commands and report.
func (m *mesh) tick() {
	m.t.Helper()
	m.Advance(time.Second)
	rows, err := m.Store.Query(m.t.Context(), `SELECT id, kind, payload FROM mesh.commands WHERE state = 'pending' ORDER BY asked_at, id`)
	m.check(err)
	orders, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (o command.Order, err error) {
		err = row.Scan(&o.ID, &o.Kind, &o.Payload)
		return o, err
	})
	m.check(err)
	for _, order := range orders {
		m.received = append(m.received, order)
		state, result := command.StateFailed, []byte(nil)
		if m.failures[order.Kind] == "" {
			state, result = command.StateSucceeded, m.handle(order)
		}
		m.exec(`UPDATE mesh.commands SET state = $2, message = $3, result = $4, ended_at = mesh.mesh_now() WHERE id = $1`,
			order.ID, state, m.failures[order.Kind], result)
	}
	m.reportSite()
	for mac, report := range m.status.Machines { // reported at the next tick, as a boot takes time
		if report.Key == nil {
			report.Key, report.Orders = m.ramdiskPublic, map[string]netboot.Outcome{}
			report.Hardware, _ = json.Marshal(api.Hardware{UUID: uuidOf(mac), Firmware: "uefi", Disks: m.disks, Interfaces: []api.HardwareInterface{
				{MAC: mac}, {MAC: strings.Replace(mac, "52", "62", 1)},
			}})
			m.status.Machines[mac] = report
		}
	}
}

func (m *mesh) handle(order command.Order) (result []byte) {
	var in struct {
		netboot.ConfigureIn
		netboot.Table
	}
	m.check(json.Unmarshal(order.Payload, &in))
	switch order.Kind {
	case command.SiteTable.Name:
		previous := m.status.Machines
		m.table, m.status.Version, m.status.Digest, m.status.Machines = in.Table, in.Version, in.Digest(), map[string]netboot.Machine{}
		for _, entry := range in.Machines {
			if m.status.Machines[entry.MAC] = previous[entry.MAC]; previous[entry.MAC].Operation != entry.Operation {
				m.status.Machines[entry.MAC] = netboot.Machine{Operation: entry.Operation}
			}
		}
	case command.SitePrepare.Name:
		result, _ = json.Marshal(netboot.Image{Source: imageSource, Digest: "raw", Size: 1 << 20})
	case command.MachineConfigure.Name:
		files, err := pki.Open(m.ramdiskKey, in.Files)
		m.check(errors.Join(err, json.Unmarshal(files, &m.seed)))
		fallthrough
	case command.MachineErase.Name:
		outcome := netboot.Outcome{State: command.StateSucceeded}
		if m.stalled {
			outcome = netboot.Outcome{State: command.StateAccepted, Done: 1, Total: 4}
		}
		if report := m.status.Machines[in.Target.MAC]; report.Key != nil && in.Target.Boot == pki.KeyFingerprint(report.Key) {
			report.Orders[order.ID] = outcome
		}
	}
	return result
}

func (m *mesh) show(name string) api.BareMachine {
	return do(m, api.MachineShow, api.MachineRef{Name: name})
}

// runTo ticks until the machine's operation is at a step.
func (m *mesh) runTo(name, step string) api.BareMachine {
	m.t.Helper()
	for range 30 {
		if m.tick(); m.show(name).Operation.Step == step {
			return m.show(name)
		}
	}
	m.t.Fatalf("operation of %s = %+v, want the step %s", name, m.show(name).Operation, step)
	panic("unreachable")
}

func (m *mesh) wantFailure(name, state, message string) {
	m.t.Helper()
	if got := m.runTo(name, api.MachineStepFailed); got.State != state || !strings.Contains(got.Operation.Message, message) {
		m.t.Errorf("%s is %s with %q, want %s with %q", name, got.State, got.Operation.Message, state, message)
	}
	if m.tick(); len(m.table.Machines) > 0 {
		m.t.Errorf("table after the failure = %+v, want it empty", m.table)
	}
}

func addition(name, tenant string) api.MachineAddIn {
	return api.MachineAddIn{Name: name, Site: "n1", MAC: macs[name], Tenant: tenant, BMC: "ipmi://bmc-" + name, BMCUser: "admin", BMCPassword: password}
}

func (m *mesh) inspect(name string) {
	m.t.Helper()
	do(m, api.MachineInspect, api.MachineInspectIn{Name: name})
	m.runTo(name, api.MachineStepDone)
}

func (m *mesh) addInspected(name, tenant string) {
	m.t.Helper()
	do(m, api.MachineAdd, addition(name, tenant))
	m.inspect(name)
}

func installation(name string, serials ...string) api.MachineInstallIn {
	return api.MachineInstallIn{Profile: "fleet/worker", Machines: []api.MachineDisks{{Name: name, Erase: serials}}}
}

func erasure(name string, serials ...string) api.MachineRetireIn {
	return api.MachineRetireIn{Machines: []api.MachineDisks{{Name: name, Erase: serials}}}
}

func (m *mesh) ordersOf(kind command.Kind) []command.Order {
	return slices.DeleteFunc(slices.Clone(m.received), func(o command.Order) bool { return o.Kind != kind.Name })
}

func (m *mesh) wantErases(want int) {
	m.t.Helper()
	for range 4 {
		m.tick()
	}
	if got := len(m.ordersOf(command.MachineErase)); got != want {
		m.t.Errorf("erase orders = %d, want %d", got, want)
	}
}
