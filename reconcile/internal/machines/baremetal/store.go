package baremetal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// session is a transaction with the controller's services.
type session struct {
	*extension.Context
	tx pgx.Tx
}

// machine is a row of mesh.machines.
type machine struct {
	Name, Site, MAC, Tenant string
	BMC                     *bmc
	State                   string
	Since                   time.Time
	Hardware                *api.Hardware
	Operation               *operation
}

type bmc struct {
	Address     string        `json:"address"`
	Fingerprint string        `json:"fingerprint,omitempty"`
	Login       schema.Sealed `json:"login"`
}

type operation struct {
	api.MachineOperation
	Previous string    `json:"previous"` // the machine's state before the operation
	Deadline time.Time `json:"deadline"` // of the step
	Command  string    `json:"command"`  // ID of the step's command

	Disks     []netboot.Disk    `json:"disks,omitempty"`
	Image     netboot.Image     `json:"image"` // only the source, until the site has prepared it
	CloudInit string            `json:"cloudInit,omitempty"`
	Labels    map[string]string `json:"labels,omitempty"`
	Steps     []string          `json:"steps,omitempty"`     // of plugins
	StepsDone int               `json:"stepsDone,omitempty"` // in the current phase

	Key      []byte `json:"key,omitempty"` // of the ramdisk that received the erase order
	Done     int64  `json:"done,omitempty"`
	Ordered  bool   `json:"ordered,omitempty"`  // the erase order has been issued
	Cordoned bool   `json:"cordoned,omitempty"` // it failed after the machine had joined
}

func (m *machine) busy() bool { return m.Operation != nil && !m.Operation.Ended() }

func (m *machine) resource() extension.Resource {
	return extension.Resource{Type: resourceType, ID: m.Name}
}

// macs returns all known addresses of the machine.
func (m *machine) macs() []string {
	macs := []string{m.MAC}
	if m.Hardware != nil {
		for _, each := range m.Hardware.Interfaces {
			macs = append(macs, each.MAC)
		}
	}
	return macs
}

// uuid returns "" unless an inspection has found a UUID that identifies the machine.
func (m *machine) uuid() string {
	if m.Hardware == nil {
		return ""
	}
	return netboot.UniqueUUID(m.Hardware.UUID)
}

// invalidateDisks makes the matching disks need another inspection before they can be erased.
func (m *machine) invalidateDisks(matches func(serial string) bool) {
	if m.Hardware == nil {
		return
	}
	for i, disk := range m.Hardware.Disks {
		if matches(disk.Serial) {
			m.Hardware.Disks[i].Head, m.Hardware.Disks[i].Blank = "", false
		}
	}
}

func (m *machine) public() api.BareMachine {
	out := api.BareMachine{Name: m.Name, State: m.State, Site: m.Site, MAC: m.MAC, Tenant: m.Tenant, Since: m.Since, Hardware: m.Hardware}
	if m.BMC != nil {
		out.BMC = m.BMC.Address
	}
	if m.Hardware != nil {
		out.Firmware = m.Hardware.Firmware
	}
	if m.Operation != nil {
		out.Operation = &m.Operation.MachineOperation
	}
	return out
}

// readMachines returns a joined machine whose node has been forgotten as added.
func (s session) readMachines(ctx context.Context, clause string, args ...any) ([]*machine, error) {
	return store.Rows(ctx, s.tx, pgx.RowToAddrOfStructByPos[machine], "list machines", `
SELECT name, site, mac, tenant, bmc,
  CASE WHEN state = 'joined' AND NOT EXISTS (SELECT FROM mesh.nodes n WHERE n.name = m.name) THEN 'added' ELSE state END, since, hardware, operation
FROM mesh.machines m `+clause, args...)
}

func (s session) readMachine(ctx context.Context, name, lock string) (*machine, error) {
	found, err := s.readMachines(ctx, `WHERE name = $1 `+lock, name)
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, &api.Error{Code: api.CodeNotFound, Message: "there is no machine " + name, Remedy: "mesh machine ls"}
	}
	return found[0], nil
}

func (s session) lockMachine(ctx context.Context, name string) (*machine, error) {
	return s.readMachine(ctx, name, "FOR UPDATE")
}

// lockIdleMachine fails if the machine has an operation in progress.
func (s session) lockIdleMachine(ctx context.Context, name string) (*machine, error) {
	m, err := s.lockMachine(ctx, name)
	if err == nil && m.busy() {
		return nil, blocked("wait for it, or run mesh machine cancel "+name, "machine %s has an %s operation in progress", name, m.Operation.Kind)
	}
	return m, err
}

// save writes only a row that has changed, because a site's reconciler runs every second.
func (s session) save(ctx context.Context, m *machine) error {
	return store.Exec(ctx, s.tx, "store machine "+m.Name, `
UPDATE mesh.machines SET site = $2, tenant = $3, bmc = $4, state = $5, since = $6, hardware = $7, operation = $8
WHERE name = $1 AND (site, tenant, bmc, state, since, hardware, operation) IS DISTINCT FROM ($2, $3, $4::jsonb, $5, $6, $7::jsonb, $8::jsonb)`,
		m.Name, m.Site, m.Tenant, m.BMC, m.State, m.Since, m.Hardware, m.Operation)
}

func (s session) saveAndWake(ctx context.Context, m *machine) error {
	if err := s.save(ctx, m); err != nil {
		return err
	}
	return s.Work.Enqueue(ctx, s.tx, workSite, m.Site, time.Time{})
}

func (s session) setState(ctx context.Context, m *machine, state string) error {
	if m.State == state {
		return nil
	}
	data := map[string]string{"from": m.State, "to": state, "site": m.Site}
	m.State, m.Since = state, s.Clock.Now()
	return s.Events.Publish(ctx, s.tx, extension.Event{Type: "machine.changed", Tenant: m.Tenant, Subject: m.resource(), Data: data})
}

func blocked(remedy, format string, args ...any) error {
	return &api.Error{Code: api.CodeBlocked, Message: fmt.Sprintf(format, args...), Remedy: remedy}
}

func invalid(remedy, format string, args ...any) error {
	return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf(format, args...), Remedy: remedy}
}

// asRefusal returns the error if a rule caused it, and nil if a retry may succeed.
func asRefusal(err error) *api.Error {
	refusal, _ := errors.AsType[*api.Error](err)
	return refusal
}
