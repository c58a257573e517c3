package baremetal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// installed reports whether the machine runs its new system, so that the operation no longer needs the site.
func (op *operation) installed() bool {
	return op.Step == api.MachineStepJoin || op.Step == api.MachineStepFinish
}

// awaitNode waits for the new node to report cloud-init's result.
func (s step) awaitNode(ctx context.Context) error {
	var section []byte
	err := s.tx.QueryRow(ctx, `SELECT body->'inventory'->$2::text FROM mesh.reports WHERE node = $1`, s.m.Name, netboot.InventoryCloudInit).Scan(&section)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return err
	}
	var state netboot.CloudInit
	switch {
	case section == nil && s.op.CloudInit != "":
		s.op.Warning = "the host has not reported cloud-init's result; read /var/log/cloud-init-output.log on the machine"
	case section == nil:
	case json.Unmarshal(section, &state) != nil:
		return blocked("", "the node's report of cloud-init is malformed")
	case !state.Finished:
		s.op.Message = "the machine has joined; waiting for cloud-init to finish"
		return nil
	case len(state.Errors) > 0:
		s.op.Output = fmt.Sprintf("%.*s", maxOutput, state.Output)
		return blocked("", "cloud-init failed: %.500s", strings.Join(strings.Fields(strings.Join(state.Errors, "; ")), " "))
	}
	return s.startPluginSteps(ctx, api.MachineStepFinish)
}

// cordonFailedNode keeps modules off a machine that has joined, but whose installation has failed.
func (s session) cordonFailedNode(ctx context.Context, m *machine) (cordoned bool, _ error) {
	if !m.Operation.installed() {
		return false, nil
	}
	err := inventory.Cordon(ctx, s.tx, m.Operation.By, api.NodeCordonIn{Node: m.Name, Reason: "its installation failed"})
	if api.HasCode(err, api.CodeNotFound) {
		return false, nil
	}
	return err == nil, err
}
