package baremetal

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// findNode returns the node that has the machine's name, its UUID or one of its MAC addresses, or "". It prefers the site.
func (s session) findNode(ctx context.Context, m *machine) (node string, err error) {
	err = s.tx.QueryRow(ctx, `
SELECT n.name FROM mesh.nodes n LEFT JOIN mesh.reports r ON r.node = n.name
WHERE n.name = $1 OR r.body->'inventory'->$4::text ?| $2::text[] OR lower(r.body->'inventory'->$5::text->>'id') = nullif($3, '')
ORDER BY n.name <> $6, n.name LIMIT 1`, m.Name, m.macs(), m.uuid(), netboot.InventoryMACs, schema.InventoryMachine, m.Site).Scan(&node)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return "", nil
	case err != nil:
		return "", fmt.Errorf("check whether machine %s is a node: %w", m.Name, err)
	case node == m.Site:
		return node, blocked("use another node as its site", "machine %s is its own site, %s, and a site never acts on itself", m.Name, m.Site)
	}
	return node, nil
}

func (s session) refuseNode(ctx context.Context, m *machine) error {
	node, err := s.findNode(ctx, m)
	if err == nil && node != "" {
		return blocked(fmt.Sprintf("mesh node drain %s, and then mesh node forget %[1]s", node), "machine %s is in use as node %s", m.Name, node)
	}
	return err
}

// nodeIdentity is what a node's last report reveals about its hardware.
type nodeIdentity struct {
	Name        string
	ID          string // a UUID, or the content of /etc/machine-id
	ReportsMACs bool   // false for an older host, and for a node without a report
}

func (s session) readNodeIdentities(ctx context.Context) ([]nodeIdentity, error) {
	return store.Rows(ctx, s.tx, pgx.RowToStructByPos[nodeIdentity], "read the nodes' hardware identities", `
SELECT n.name, coalesce(r.body->'inventory'->$1::text->>'id', ''), r.body->'inventory'->$2::text IS NOT NULL
FROM mesh.nodes n LEFT JOIN mesh.reports r ON r.node = n.name ORDER BY n.name`, schema.InventoryMachine, netboot.InventoryMACs)
}

// confirmIfPossiblyNode asks for confirmation if there is a node that findNode cannot compare with the machine.
func (s session) confirmIfPossiblyNode(ctx context.Context, m *machine) error {
	nodes, err := s.readNodeIdentities(ctx)
	if err != nil {
		return err
	}
	var names []string
	for _, node := range nodes {
		if !node.ReportsMACs && (m.uuid() == "" || netboot.UniqueUUID(node.ID) == "") {
			names = append(names, node.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	if shown := 10; len(names) > shown {
		names = append(names[:shown], fmt.Sprintf("and %d more", len(names)-shown))
	}
	return &api.Error{
		Code: api.CodeConflict, Remedy: "update their mesh-host and wait for their reports, or confirm the request",
		Message: fmt.Sprintf("machine %s could be one of the nodes that report no MAC addresses: %s", m.Name, strings.Join(names, ", ")),
	}
}

// refuseDuplicate fails if the same server has been added under another name, by another of its interfaces.
func (s session) refuseDuplicate(ctx context.Context, m *machine) error {
	others, err := s.readMachines(ctx, `
WHERE name <> $1 AND (mac = ANY($2) OR jsonb_path_query_array(hardware, '$.interfaces[*].mac') ?| $2) ORDER BY name`, m.Name, m.macs())
	if err != nil || len(others) == 0 {
		return err
	}
	return blocked("retire and remove one of them", "machines %s and %s are the same server: they share a network interface", m.Name, others[0].Name)
}
