package baremetal

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
)

// chooseDisks returns the inspected disks with the given serial numbers.
func chooseDisks(m *machine, serials []string) (disks []netboot.Disk, _ error) {
	inspect, show := "mesh machine inspect "+m.Name, "mesh machine show "+m.Name+" lists the serial numbers"
	if m.Hardware == nil {
		return nil, blocked(inspect, "machine %s has not been inspected", m.Name)
	}
	for i, serial := range serials {
		found := slices.DeleteFunc(slices.Clone(m.Hardware.Disks), func(d api.HardwareDisk) bool { return d.Serial != serial })
		switch {
		case serial == "":
			return nil, invalid(show, "machine %s: a disk without a serial number cannot be erased", m.Name)
		case slices.Contains(serials[:i], serial):
			return nil, invalid("", "machine %s: disk %q is named twice", m.Name, serial)
		case len(found) == 0:
			return nil, invalid(show, "machine %s has no disk with the serial number %q", m.Name, serial)
		case len(found) > 1:
			return nil, blocked("remove all but one, and run "+inspect, "machine %s has %d disks with the serial number %q", m.Name, len(found), serial)
		case found[0].Head == "":
			return nil, blocked(inspect, "disk %q of machine %s was unreadable, or may have changed since the inspection", serial, m.Name)
		}
		disks = append(disks, netboot.Disk{Serial: serial, Size: found[0].Size, Head: found[0].Head})
	}
	return disks, nil
}

func (s session) refuseDeletedTenant(ctx context.Context, tenant string) error {
	var deleted bool
	err := s.tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.mesh_tenant_states WHERE tenant = $1 AND state = 'deleted')`, tenant).Scan(&deleted)
	if deleted {
		return blocked("mesh tenant ls", "tenant %s has been deleted", tenant)
	}
	return err
}

// refuseForeignData fails if the machine's disks may hold data of a tenant other than its own. The mesh itself counts as one.
func (s session) refuseForeignData(ctx context.Context, m *machine) error {
	var owners []string
	err := s.tx.QueryRow(ctx, `SELECT array_agg(tenant) FROM mesh.machine_uses WHERE macs && $1 AND tenant <> $2`, m.macs(), m.Tenant).Scan(&owners)
	if err != nil || len(owners) == 0 {
		return err
	}
	owner := "the mesh itself"
	if owners[0] != "" {
		owner = "tenant " + owners[0]
	}
	remedy := fmt.Sprintf("add it without --tenant if it was removed, inspect it, and erase every disk: mesh machine retire %s --erase SERIAL", m.Name)
	return blocked(remedy, "the disks of machine %s may hold data of %s", m.Name, owner)
}

// recordUse notes that all of the machine's disks may hold its tenant's data from now on.
func (s session) recordUse(ctx context.Context, m *machine) error {
	_, err := s.tx.Exec(ctx, `
WITH replaced AS (DELETE FROM mesh.machine_uses WHERE macs && $1 AND tenant = $2 RETURNING macs)
INSERT INTO mesh.machine_uses (macs, tenant) VALUES (ARRAY(SELECT unnest($1::text[]) UNION SELECT unnest(macs) FROM replaced), $2)`, m.macs(), m.Tenant)
	return err
}

// recordErasure frees the machine for other tenants once every inspected disk has been erased.
func (s session) recordErasure(ctx context.Context, m *machine) error {
	all := []string{}
	for _, disk := range m.Hardware.Disks {
		all = append(all, disk.Serial)
	}
	_, err := s.tx.Exec(ctx, `UPDATE mesh.machine_uses SET erased = erased || $2::text[] WHERE macs && $1`, m.macs(), serialsOf(m.Operation.Disks))
	if err == nil {
		_, err = s.tx.Exec(ctx, `DELETE FROM mesh.machine_uses WHERE macs && $1 AND erased @> $2`, m.macs(), all)
	}
	return err
}

func serialsOf(disks []netboot.Disk) (serials []string) {
	for _, disk := range disks {
		serials = append(serials, disk.Serial)
	}
	return serials
}

func describeDisks(disks []netboot.Disk) string { return strings.Join(serialsOf(disks), ", ") }
