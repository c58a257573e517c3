package baremetal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// apiMethods requires a permission for the whole mesh to add a machine, which could be anyone's, and to install one, which
// creates a node.
func apiMethods() []extension.Method {
	type mc = extension.MethodContext
	one := extension.Options{Resources: extension.On(resourceType, func(in api.MachineRef) string { return in.Name })}
	several := extension.Options{Resources: extension.OnEach(resourceType, func(in api.MachineRetireIn) (names []string) {
		for _, m := range in.Machines {
			names = append(names, m.Name)
		}
		return names
	})}
	return []extension.Method{
		extension.Handle(api.MachineList, extension.Options{Filtered: true}, listMachines),
		extension.Handle(api.MachineShow, one, func(ctx context.Context, c *mc, in api.MachineRef) (api.BareMachine, error) {
			return publicOne(sessionOf(c).readMachine(ctx, in.Name, ""))
		}),
		extension.Handle(api.MachineAdd, extension.Options{Validate: extension.Valid(validateAddition)}, addMachine),
		extension.Handle(api.MachineRemove, extension.Options{}, removeMachine),
		extension.Handle(api.MachineInspect, extension.Options{
			Resources: extension.On(resourceType, func(in api.MachineInspectIn) string { return in.Name }),
		}, func(ctx context.Context, c *mc, in api.MachineInspectIn) (api.BareMachine, error) {
			return publicOne(sessionOf(c).inspect(ctx, in, c.Caller.Name))
		}),
		extension.Handle(api.MachineInstall, extension.Options{}, func(ctx context.Context, c *mc, in api.MachineInstallIn) (api.MachineListOut, error) {
			return publicList(sessionOf(c).install(ctx, in, c.Caller.Name))
		}),
		extension.Handle(api.MachineRetire, several, func(ctx context.Context, c *mc, in api.MachineRetireIn) (api.MachineListOut, error) {
			return publicList(sessionOf(c).retire(ctx, in, c.Caller.Name))
		}),
		extension.Handle(api.MachineCancel, one, func(ctx context.Context, c *mc, in api.MachineRef) (api.BareMachine, error) {
			m, err := sessionOf(c).lockMachine(ctx, in.Name)
			if err == nil && !m.busy() {
				err = blocked("", "machine %s has no operation in progress", in.Name)
			}
			if err == nil {
				err = sessionOf(c).cancel(ctx, m, c.Caller.Name)
			}
			return publicOne(m, err)
		}),
		extension.Handle(api.MachineSetPower, extension.Options{
			Resources: extension.On(resourceType, func(in api.MachinePowerIn) string { return in.Name }),
		}, setPower),
	}
}

func sessionOf(c *extension.MethodContext) session { return session{c.Context, c.Tx} }

func publicOne(m *machine, err error) (api.BareMachine, error) {
	if err != nil {
		return api.BareMachine{}, err
	}
	return m.public(), nil
}

func publicList(all []*machine, err error) (api.MachineListOut, error) {
	out := api.MachineListOut{Machines: []api.BareMachine{}}
	for _, m := range all {
		out.Machines = append(out.Machines, m.public())
	}
	return out, err
}

func listMachines(ctx context.Context, c *extension.MethodContext, _ api.None) (api.MachineListOut, error) {
	out, err := publicList(sessionOf(c).readMachines(ctx, `WHERE $1::text[] IS NULL OR name = ANY($1) ORDER BY name`, c.Scope.IDs(resourceType)))
	if err != nil || c.Scope.Limited {
		return out, err
	}
	discovered, err := sessionOf(c).listDiscovered(ctx)
	if err != nil {
		return api.MachineListOut{}, err
	}
	out.Machines = append(out.Machines, discovered...)
	return out, nil
}

var (
	tenantPattern      = regexp.MustCompile(`^[A-Za-z0-9._:-]{0,128}$`)
	fingerprintPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)
)

func validateAddition(in api.MachineAddIn) error {
	if err := inventory.CheckName(in.Name); err != nil {
		return err
	}
	switch {
	case in.Site == "":
		return errors.New("a machine needs a site: the node that boots it")
	case !tenantPattern.MatchString(in.Tenant):
		return fmt.Errorf("tenant name %q must match %s", in.Tenant, tenantPattern)
	case in.BMC == "" && in.BMCUser+in.BMCPassword+in.BMCFingerprint != "":
		return errors.New("a login or a fingerprint needs the BMC's address")
	case in.BMC != "" && (in.BMCUser == "" || in.BMCPassword == ""):
		return errors.New("a BMC needs a user and a password")
	case in.BMCFingerprint != "" && (!fingerprintPattern.MatchString(in.BMCFingerprint) || !strings.HasPrefix(in.BMC, netboot.Redfish)):
		return errors.New("a fingerprint is only for Redfish, and must be sha256: followed by 64 lower-case hex digits")
	}
	return nil
}

func addMachine(ctx context.Context, c *extension.MethodContext, in api.MachineAddIn) (api.BareMachine, error) {
	s := sessionOf(c)
	mac, err := netboot.ParseMAC(in.MAC)
	if err != nil {
		return api.BareMachine{}, invalid("", "%v", err)
	}
	at, err := s.requireSite(ctx, in.Site)
	if err != nil {
		return api.BareMachine{}, err
	}
	sealed, err := sealBMC(at, in)
	if err != nil {
		return api.BareMachine{}, err
	}
	m, err := s.findOrCreate(ctx, in.Name, mac, sealed)
	if err != nil {
		return api.BareMachine{}, err
	}
	m.Site, m.Tenant, m.BMC = in.Site, in.Tenant, sealed
	if err := s.admit(ctx, m); err != nil {
		return api.BareMachine{}, err
	}
	if err := s.save(ctx, m); err != nil {
		return api.BareMachine{}, err
	}
	return m.public(), s.Authz.Upsert(ctx, s.tx, extension.Projected{Resource: m.resource(), Tenant: m.Tenant})
}

// sealBMC seals the login to the site, so that the controller cannot read it again.
func sealBMC(at site, in api.MachineAddIn) (*bmc, error) {
	if in.BMC == "" {
		return nil, nil
	}
	address, err := netboot.ParseBMC(in.BMC)
	if err != nil {
		return nil, invalid("", "%v", err)
	}
	login, err := json.Marshal(netboot.Login{User: in.BMCUser, Password: in.BMCPassword})
	if err != nil {
		return nil, err
	}
	sealed, err := pki.Seal(at.sealingKey, "mesh-bmc/1\n"+address.String(), login)
	return &bmc{Address: address.String(), Fingerprint: in.BMCFingerprint, Login: sealed}, err
}

// findOrCreate refuses another machine's BMC, because a mistyped address would cut that machine's power.
func (s session) findOrCreate(ctx context.Context, name, mac string, controller *bmc) (*machine, error) {
	similar, err := s.readMachines(ctx, `WHERE name = $1 OR mac = $2 OR bmc->>'address' = $3::jsonb->>'address' ORDER BY name`, name, mac, controller)
	if err != nil {
		return nil, err
	}
	for _, other := range similar {
		if other.Name != name || other.MAC != mac {
			return nil, &api.Error{
				Code: api.CodeConflict, Message: fmt.Sprintf("machine %s, with the MAC address %s, already has that name, address or BMC", other.Name, other.MAC),
				Remedy: "correct the request, or retire and remove " + other.Name,
			}
		}
	}
	_, err = s.tx.Exec(ctx, `
INSERT INTO mesh.machines (name, site, mac, tenant, state, since) VALUES ($1, '', $2, '', $3, mesh.mesh_now()) ON CONFLICT DO NOTHING`,
		name, mac, api.MachineDiscovered)
	if err != nil {
		return nil, fmt.Errorf("add machine %s: %w", name, err)
	}
	m, err := s.lockIdleMachine(ctx, name)
	if err == nil && m.MAC != mac {
		return nil, &api.Error{Code: api.CodeConflict, Message: "another machine has just been added as " + name}
	}
	return m, err
}

// admit puts a machine into use. Without a tenant, it is accepted even with foreign data, so that it can be erased.
func (s session) admit(ctx context.Context, m *machine) error {
	node, err := s.findNode(ctx, m)
	if err == nil {
		err = s.refuseDuplicate(ctx, m)
	}
	if err == nil {
		err = s.refuseDeletedTenant(ctx, m.Tenant)
	}
	if err == nil && m.Tenant != "" {
		err = s.refuseForeignData(ctx, m)
	}
	switch {
	case err != nil:
		return err
	case node != "" && m.State == api.MachineDiscovered:
		if err := s.recordUse(ctx, m); err != nil {
			return err
		}
	}
	switch {
	case node == m.Name:
		return s.setState(ctx, m, api.MachineJoined)
	case m.State == api.MachineDiscovered, m.State == api.MachineRetired:
		return s.setState(ctx, m, api.MachineAdded)
	}
	return nil
}

func removeMachine(ctx context.Context, c *extension.MethodContext, in api.MachineRef) (api.None, error) {
	m, err := sessionOf(c).lockIdleMachine(ctx, in.Name)
	if err != nil {
		return api.None{}, err
	}
	if m.State != api.MachineRetired {
		return api.None{}, blocked("mesh machine retire "+m.Name, "machine %s is not retired", m.Name)
	}
	if _, err := c.Tx.Exec(ctx, `DELETE FROM mesh.machines WHERE name = $1`, m.Name); err != nil {
		return api.None{}, fmt.Errorf("remove machine %s: %w", m.Name, err)
	}
	return api.None{}, c.Authz.Remove(ctx, c.Tx, m.resource())
}

func setPower(ctx context.Context, c *extension.MethodContext, in api.MachinePowerIn) (out api.CommandsOut, _ error) {
	s := sessionOf(c)
	if !slices.Contains([]string{api.PowerOn, api.PowerOff, api.PowerCycle, api.PowerStatus}, in.Action) {
		return out, invalid("use on, off, cycle or status", "unknown action %q", in.Action)
	}
	m, err := s.lockMachine(ctx, in.Name)
	if err != nil {
		return out, err
	}
	if m.BMC == nil {
		return out, blocked("add it again with --bmc", "machine %s has no BMC", m.Name)
	}
	at, err := s.requireSite(ctx, m.Site)
	if err != nil {
		return out, err
	}
	node, err := s.findNode(ctx, m)
	switch unconfirmed := !in.Confirm && (in.Action == api.PowerOff || in.Action == api.PowerCycle); {
	case err != nil:
		return out, err
	case unconfirmed && node != "":
		return out, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("machine %s is in use as node %s", m.Name, node), Remedy: "confirm the request"}
	case unconfirmed && m.busy():
		return out, &api.Error{Code: api.CodeConflict, Message: "machine " + m.Name + " has an operation in progress", Remedy: "confirm the request"}
	case unconfirmed:
		if err := s.confirmIfPossiblyNode(ctx, m); err != nil {
			return out, err
		}
	}
	request, err := s.powerRequest(ctx, at, m, in.Action, node)
	if err != nil {
		return out, err
	}
	id, err := s.Commands.Enqueue(ctx, s.tx, extension.Command{
		Node: m.Site, Kind: command.MachinePower.Name, Payload: request, By: c.Caller.Name, NotAfter: s.Clock.Now().Add(time.Minute),
	})
	return api.CommandsOut{Commands: []api.Command{{ID: id, Node: m.Site, Kind: command.MachinePower.Name, State: command.StatePending}}}, err
}
