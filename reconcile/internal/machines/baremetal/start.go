package baremetal

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

const operationPrefix = "machine-"

// newOperation returns an operation at its first step, which passes at once if there is no batch.
func newOperation(kind, by string) operation {
	id := operationPrefix + strings.ToLower(rand.Text()[:12])
	return operation{ID: id, Kind: kind, By: by, Step: api.MachineStepApproval}
}

// prepare gives a machine its own copy of an operation, if the machine may be restarted and the disks erased.
func (s session) prepare(ctx context.Context, m *machine, op operation, serials []string) (err error) {
	if err := s.refuseNode(ctx, m); err != nil {
		return err
	}
	if _, err := s.requireSite(ctx, m.Site); err != nil {
		return err
	}
	if op.Kind != api.OperationInspect {
		op.Disks, err = chooseDisks(m, serials)
	}
	op.Previous, m.Operation = m.State, &op
	return err
}

// start begins the prepared operations. Several machines form a batch, whose reason shows the approver every disk.
func (s session) start(ctx context.Context, all []*machine, reason string) error {
	var created api.BatchOut
	if len(all) > 1 {
		op := all[0].Operation
		batch, disks := extension.Batch{By: op.By, Tenant: all[0].Tenant}, []string{}
		for _, m := range all {
			batch.Scope = append(batch.Scope, api.BatchLeaf{Subject: m.Name, Kind: command.MachineErase.Name})
			disks = append(disks, m.Name+": "+describeDisks(m.Operation.Disks))
			if m.Tenant != batch.Tenant {
				batch.Tenant = ""
			}
		}
		batch.Reason = strings.TrimSpace(fmt.Sprintf("%s (%s) %s", strings.TrimSpace(op.Kind+" "+op.Profile), strings.Join(disks, "; "), reason))
		var err error
		if created, err = s.Quorum.Create(ctx, s.tx, batch); err != nil {
			return err
		}
	}
	for _, m := range all {
		m.Operation.Batch = created.BatchID
		if err := s.saveAndWake(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// sortRequests returns the requests in the order in which their machines must be locked.
func sortRequests(requests []api.MachineDisks) ([]api.MachineDisks, error) {
	if len(requests) == 0 {
		return nil, invalid("", "the request names no machine")
	}
	sorted := slices.SortedFunc(slices.Values(requests), func(a, b api.MachineDisks) int { return cmp.Compare(a.Name, b.Name) })
	for i := 1; i < len(sorted); i++ {
		if sorted[i].Name == sorted[i-1].Name {
			return nil, invalid("", "machine %s is named twice", sorted[i].Name)
		}
	}
	return sorted, nil
}

func (s session) inspect(ctx context.Context, in api.MachineInspectIn, by string) (*machine, error) {
	m, err := s.lockIdleMachine(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	if err := s.prepare(ctx, m, newOperation(api.OperationInspect, by), nil); err != nil {
		return nil, err
	}
	if !in.Confirm {
		if err := s.confirmIfPossiblyNode(ctx, m); err != nil {
			return nil, err
		}
	}
	return m, s.start(ctx, []*machine{m}, "")
}

func (s session) install(ctx context.Context, in api.MachineInstallIn, by string) (all []*machine, _ error) {
	requests, err := sortRequests(in.Machines)
	if err != nil {
		return nil, err
	}
	profile, err := s.findProfile(ctx, in.Profile)
	if err != nil {
		return nil, err
	}
	for _, id := range profile.Steps {
		if _, err := findPluginStep(s.Registry, in.Profile, id); err != nil {
			return nil, err
		}
	}
	op := newOperation(api.OperationInstall, by)
	op.Steps = profile.Steps
	op.Profile, op.Image.Source, op.CloudInit, op.Labels = in.Profile, profile.Image, profile.CloudInit, profile.Labels
	for _, request := range requests {
		m, err := s.lockIdleMachine(ctx, request.Name)
		if err != nil {
			return nil, err
		}
		if len(request.Erase) != 1 {
			return nil, invalid("mesh machine show "+m.Name+" lists the serial numbers",
				"machine %s: name exactly one disk to install on, with --erase SERIAL", m.Name)
		}
		if err := s.prepare(ctx, m, op, request.Erase); err != nil {
			return nil, err
		}
		if err := s.checkInstallation(ctx, m); err != nil {
			return nil, err
		}
		if err := s.setState(ctx, m, api.MachineInstalling); err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return all, s.start(ctx, all, in.Reason)
}

// checkInstallation finds the problems that would otherwise appear only after the disk is erased.
func (s session) checkInstallation(ctx context.Context, m *machine) error {
	if m.State == api.MachineRetired {
		return blocked("add it again with mesh machine add", "machine %s is retired", m.Name)
	}
	for _, disk := range m.Hardware.Disks {
		if disk.Serial == m.Operation.Disks[0].Serial && disk.SectorSize != netboot.SectorSize {
			return blocked("choose another disk", "disk %s has sectors of %d bytes, but disk images need %d", disk.Serial, disk.SectorSize, netboot.SectorSize)
		}
	}
	if err := s.refuseDeletedTenant(ctx, m.Tenant); err != nil {
		return err
	}
	if err := s.refuseForeignData(ctx, m); err != nil {
		return err
	}
	trial, err := s.tx.Begin(ctx)
	if err != nil {
		return err
	}
	_, err = s.invite(ctx, trial, m, m.Operation)
	return cmp.Or(trial.Rollback(ctx), err)
}

// findProfile returns a plugin's profile, or one from a module's newest build.
func (s session) findProfile(ctx context.Context, name string) (extension.Profile, error) {
	manifests, err := inventory.Manifests(ctx, s.tx)
	if err != nil {
		return extension.Profile{}, err
	}
	profiles := s.Profiles()
	for module, manifest := range manifests {
		for short, built := range manifest.Document.Profiles {
			if _, taken := profiles[module+"/"+short]; !taken && !manifest.Lost {
				profiles[module+"/"+short] = extension.Profile{Image: built.Image, CloudInit: built.CloudInit, Labels: built.Labels, Steps: built.Steps}
			}
		}
	}
	profile, found := profiles[name]
	if !found {
		remedy := `build a module whose module.json has "profiles"`
		if len(profiles) > 0 {
			remedy += ", or use one of: " + strings.Join(slices.Sorted(maps.Keys(profiles)), ", ")
		}
		return profile, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no built profile %q", name), Remedy: remedy}
	}
	if _, _, ok := netboot.SplitSource(profile.Image); !ok {
		return profile, blocked("", "the image of profile %s must be in the mesh's registry, and pinned by its digest", name)
	}
	return profile, nil
}

func (s session) retire(ctx context.Context, in api.MachineRetireIn, by string) (all []*machine, _ error) {
	requests, err := sortRequests(in.Machines)
	if err != nil {
		return nil, err
	}
	op := newOperation(api.OperationErase, by)
	var erased []*machine
	for _, request := range requests {
		m, err := s.lockIdleMachine(ctx, request.Name)
		if err != nil {
			return nil, err
		}
		if len(request.Erase) > 0 {
			erased, err = append(erased, m), s.prepare(ctx, m, op, request.Erase)
		} else if err = s.setState(ctx, m, api.MachineRetired); err == nil {
			m.Operation = nil
			err = s.save(ctx, m)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return all, s.start(ctx, erased, in.Reason)
}

// workflows lets plugins start and abort installations.
type workflows struct{ context *extension.Context }

func (*workflows) AcceptsInput(input any) bool {
	_, ok := input.(api.InstallWorkflow)
	return ok
}

func (*workflows) AcceptsID(id string) bool { return strings.HasPrefix(id, operationPrefix) }

func (w *workflows) Start(ctx context.Context, tx pgx.Tx, kind string, input any) (string, error) {
	in, ok := input.(api.InstallWorkflow)
	if !ok || kind != api.WorkflowInstall || in.By == "" {
		return "", errors.New("start an installation: the kind must be api.WorkflowInstall, and the input an api.InstallWorkflow with a requester")
	}
	all, err := session{w.context, tx}.install(ctx, in.MachineInstallIn, in.By)
	if err != nil {
		return "", err
	}
	return all[0].Operation.ID, nil
}

func (w *workflows) Abort(ctx context.Context, tx pgx.Tx, id string) error {
	s := session{w.context, tx}
	all, err := s.readMachines(ctx, `WHERE operation->>'id' = $1 ORDER BY name FOR UPDATE`, id)
	if err == nil && len(all) == 0 {
		return &api.Error{Code: api.CodeNotFound, Message: "there is no operation " + id}
	}
	for _, m := range all {
		if err == nil && m.busy() {
			err = s.cancel(ctx, m, "a plugin")
		}
	}
	return err
}

func (s session) cancel(ctx context.Context, m *machine, by string) error {
	if err := s.fail(ctx, m, "cancelled by "+by); err != nil {
		return err
	}
	return s.saveAndWake(ctx, m)
}
