package host

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// handlePartitionGPU applies a MIG layout, unless a module still has the card. A booking ends when its module is
// unassigned, but the module runs until the next push, and only the host knows whether that has been applied.
func (di *deviceInventory) handlePartitionGPU(ctx context.Context, order command.Order) (any, error) {
	var in command.PartitionGPUIn
	err := command.Decode(order.Payload, &in)
	if err == nil {
		in, err = in.Normalize()
	}
	if err != nil {
		return nil, command.Refuse(command.Malformed, "%v", err)
	}
	unlock, err := di.locks.partitioning.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if users, err := di.modulesUsingCard(ctx, in.GPU); err != nil || len(users) > 0 {
		return command.PartitionGPUOut{Users: users}, err
	}
	defer trySignal(di.reportDue)
	return command.PartitionGPUOut{}, di.cards.Apply(ctx, in)
}

// modulesUsingCard returns the modules that have a device of the card. It also names the modules whose containers
// the host has yet to remove, because it no longer knows their devices.
func (di *deviceInventory) modulesUsingCard(ctx context.Context, address string) ([]string, error) {
	d := di.node.currentDeclaration()
	if d == nil {
		return nil, nil
	}
	listing := di.listModuleContainers(ctx, "")
	if di.engine != nil && listing.err != nil {
		return nil, fmt.Errorf("find the containers that use card %s: %w", address, listing.err)
	}
	observed, rollbacks := di.observer.observeOwned("", listing), di.node.rolledBackModules()
	node := di.resolver.withRollbacks(d.Resources, rollbacks)
	paths := map[string]bool{}
	for _, device := range di.listDevices() {
		paths[device.Path] = device.Attributes["pci"] == address
	}
	var users []string
	for _, r := range slices.Concat(d.Resources, node) {
		if slices.ContainsFunc(r.Devices, func(device string) bool { path, _, _ := strings.Cut(device, ":"); return paths[path] }) {
			users = append(users, schema.ModuleOf(r.ID))
		}
	}
	for _, text := range d.Devices.Assignments { // services have no list of devices
		var assigned schema.DeviceAssignment
		if err := json.Unmarshal(text, &assigned); err != nil {
			return nil, err
		}
		if assigned.Module != "" && slices.ContainsFunc(assigned.Devices, func(device schema.Device) bool { return paths[device.Path] }) {
			users = append(users, assigned.Module)
		}
	}
	for id := range observed.containers {
		w, declared := findResourceByID(di.resolver.resolveModule(node, schema.ModuleOf(id), rollbacks), id)
		if item := observed.observed.Items[id]; item.Running && (!declared || item.Spec != w.Spec) {
			users = append(users, schema.ModuleOf(id))
		}
	}
	slices.Sort(users)
	return slices.Compact(users), nil
}

// keepMIGLayouts restores the cards' slices after a reboot or a reset, until ctx is done. It closes checked after the
// first attempt.
func (di *deviceInventory) keepMIGLayouts(ctx context.Context, checked chan<- struct{}) {
	logged := ""
	restore := func() {
		problem := ""
		if err := di.cards.Restore(ctx); err != nil && ctx.Err() == nil {
			problem = err.Error()
		}
		if problem != "" && problem != logged {
			di.log.Warn("failed to restore a MIG layout", "error", problem)
		}
		logged = problem
	}
	restore()
	close(checked)
	for backoff.Sleep(ctx, time.Minute) {
		restore()
	}
}

// awaitMIGLayouts delays the first report and the first turns until the slices exist. A driver that hangs must not keep the
// node from starting.
func awaitMIGLayouts(checked <-chan struct{}) {
	select {
	case <-checked:
	case <-time.After(time.Minute):
	}
}
