package baremetal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// site is a node, as of its last report.
type site struct {
	name       string
	sealingKey []byte          // nil if there is no such node
	status     *netboot.Status // nil unless the node runs the module mesh-netboot
}

func (s session) readSite(ctx context.Context, name string) (site, error) {
	found := site{name: name}
	err := s.tx.QueryRow(ctx, `
SELECT n.sealing_key, r.body->'inventory'->$2::text FROM mesh.nodes n LEFT JOIN mesh.reports r ON r.node = n.name WHERE n.name = $1`,
		name, netboot.InventoryStatus).Scan(&found.sealingKey, &found.status)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return found, fmt.Errorf("read site %s: %w", name, err)
	}
	return found, nil
}

func (at site) check() error {
	switch {
	case at.sealingKey == nil:
		return api.NoNode(at.name)
	case at.status == nil:
		return blocked("mesh assign mesh-netboot --node "+at.name+" --set interface=NAME, and mesh deploy mesh-netboot; mesh-host must be up to date",
			"node %s is not a site: it does not report the module mesh-netboot", at.name)
	}
	return nil
}

func (s session) requireSite(ctx context.Context, name string) (site, error) {
	at, err := s.readSite(ctx, name)
	if err != nil {
		return at, err
	}
	return at, at.check()
}

// powerRequest takes the firmware from the machine's last attempt to boot, or else from its inspection. ownNode is the node
// that the machine is, if any.
func (s session) powerRequest(ctx context.Context, at site, m *machine, action, ownNode string) (netboot.PowerIn, error) {
	in := netboot.PowerIn{MAC: m.MAC, Action: action, BMC: m.BMC.Address, Fingerprint: m.BMC.Fingerprint, Login: m.BMC.Login, Firmware: m.public().Firmware}
	if i := slices.IndexFunc(at.status.Discovered, func(d netboot.Discovery) bool { return d.MAC == m.MAC }); i >= 0 {
		in.Firmware = at.status.Discovered[i].Firmware
	}
	nodes, err := s.readNodeIdentities(ctx)
	if err != nil {
		return netboot.PowerIn{}, err
	}
	in.Nodes = map[string]string{}
	for _, node := range nodes {
		if uuid := netboot.UniqueUUID(node.ID); uuid != "" && node.Name != ownNode {
			in.Nodes[uuid] = node.Name
		}
	}
	return in, nil
}

// reconcileSite advances the site's operations, and updates its table. Unless caughtUp, reports may still be waiting in the
// broker, and no step times out.
func (s session) reconcileSite(ctx context.Context, name string, caughtUp bool) (string, error) {
	pending, err := s.readMachines(ctx, `WHERE site = $1 AND operation->>'step' NOT IN ('done', 'failed') ORDER BY name FOR UPDATE`, name)
	if err != nil {
		return "", err
	}
	at, err := s.readSite(ctx, name)
	if err != nil {
		return "", err
	}
	outcome, table := extension.Done, netboot.Table{Machines: []netboot.Entry{}}
	for _, m := range pending {
		if err := (step{s, at, m, m.Operation}).advance(ctx, caughtUp); err != nil {
			return "", fmt.Errorf("advance machine %s: %w", m.Name, err)
		}
		if err := s.save(ctx, m); err != nil {
			return "", err
		}
		switch op := m.Operation; op.Step {
		case api.MachineStepBoot:
			table.Machines = append(table.Machines, netboot.Entry{MAC: m.MAC, Operation: op.ID, BootUntil: op.Deadline})
		case api.MachineStepErase, api.MachineStepConfigure:
			table.Machines = append(table.Machines, netboot.Entry{MAC: m.MAC, Operation: op.ID})
		}
		if m.busy() {
			outcome = extension.SyncAgain
		}
	}
	return outcome, s.sendTable(ctx, at, table)
}

// sendTable sends a table that the site does not report, at most once a minute. Each of the site's reports causes another check.
func (s session) sendTable(ctx context.Context, at site, table netboot.Table) error {
	if at.status == nil || at.status.Digest == table.Digest() {
		return nil
	}
	now := s.Clock.Now()
	table.Version = max(now.UnixMilli(), at.status.Version+1)
	_, err := s.Commands.Enqueue(ctx, s.tx, extension.Command{
		Node: at.name, Kind: command.SiteTable.Name, Payload: table, By: "machines", NotAfter: now.Add(2 * time.Minute),
		Key: fmt.Sprintf("%s:%s:%s:%d:%d", workSite, at.name, table.Digest(), at.status.Version, now.Unix()/60),
	})
	return err
}

// listDiscovered returns the machines that recently tried to boot at a site, and are neither added nor nodes.
func (s session) listDiscovered(ctx context.Context) ([]api.BareMachine, error) {
	rows, err := s.tx.Query(ctx, `
SELECT r.node, d.mac, d.firmware, d.seen
FROM mesh.assignments a JOIN mesh.reports r USING (node),
  LATERAL (SELECT * FROM jsonb_to_recordset(r.body->'inventory'->$2::text->'discovered') AS d (mac text, firmware text, seen timestamptz)
    WHERE seen > mesh.mesh_now() - $3::interval ORDER BY seen DESC LIMIT $4) d
WHERE a.module = $1 AND d.mac NOT IN (SELECT mac FROM mesh.machines)
  AND d.mac NOT IN (SELECT jsonb_array_elements_text(jsonb_path_query_array(hardware, '$.interfaces[*].mac')) FROM mesh.machines)
  AND d.mac NOT IN (SELECT jsonb_array_elements_text(body->'inventory'->$5::text) FROM mesh.reports)
ORDER BY r.node, d.mac`, netboot.Module, netboot.InventoryStatus, netboot.DiscoveryTTL, netboot.MaxDiscovered, netboot.InventoryMACs)
	if err != nil {
		return nil, fmt.Errorf("list discovered machines: %w", err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (api.BareMachine, error) {
		m := api.BareMachine{State: api.MachineDiscovered}
		err := row.Scan(&m.Site, &m.MAC, &m.Firmware, &m.Since)
		return m, err
	})
}
