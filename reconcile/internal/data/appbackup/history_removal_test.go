package appbackup

import (
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
)

// removalRequest is a removal that the operator has started.
type removalRequest struct {
	api.RemoveIn
	id      int64
	checked bool // it has ended, or a restore of the mesh has erased it
}

// remove starts mesh rm, half of the time with --delete-data.
func (h *session) remove(a history.Action) error {
	return h.startRemoval(api.RemoveIn{Module: a.Module, DeleteData: a.Ticks%2 == 0})
}

func (h *session) startRemoval(in api.RemoveIn) error {
	op, err := api.OperationRemove.Do(h.t.Context(), h.mesh, in)
	if err == nil {
		h.note("  removes %q", op.Removal.Removed)
		h.removals = append(h.removals, removalRequest{RemoveIn: in, id: op.ID})
	}
	return err
}

func (h *session) cancelRemovals(module string) {
	for _, op := range do(h.mesh, api.OperationList, api.OperationListIn{Module: module, Active: true}).Operations {
		do(h.mesh, api.OperationCancel, api.OperationCancelIn{ID: op.ID})
	}
}

func (h *session) loseRemovals() {
	for i := range h.removals {
		h.removals[i].checked = true
	}
}

// observeRemovals checks that no module runs once its removal has reached its data, or has succeeded.
func (h *session) observeRemovals() {
	for i, r := range h.removals {
		if r.checked {
			continue
		}
		op := h.showOperation(r.id)
		if h.removals[i].checked = op.Done(); op.Done() {
			h.note("  %s %s: %v", op.Name(), op.State, op.Error)
		}
		if op.Step != api.RemoveData && op.Step != api.RemoveRecords {
			continue
		}
		for _, node := range nodeNames {
			if host := h.hosts[node]; host.fault == "" && !host.changed && host.runs(r.Module) {
				h.problems = append(h.problems, fmt.Sprintf("%s has been removed, but runs on %s", r.Module, node))
			}
		}
	}
}

// finishRemovals follows the advice for data that may be partly deleted.
func (h *session) finishRemovals() {
	holds, err := moduledata.Removals(h.t.Context(), h.Store)
	h.check(err)
	for _, module := range history.Modules {
		if _, held := holds[module]; held {
			h.push()
			h.wait()
			h.must("remove", h.startRemoval(api.RemoveIn{Module: module, DeleteData: true}))
			h.wait()
		}
	}
}

func (h *session) wasDeletedOnRequest(module string, write int) bool {
	requested := slices.ContainsFunc(h.removals, func(r removalRequest) bool { return r.Module == module && r.DeleteData })
	return requested && slices.Contains(h.deleted, write)
}

// hasRelease reports false for a release that a removal has deleted.
func (m *mesh) hasRelease(id int64) (exists bool) {
	m.check(m.Store.QueryRow(m.t.Context(), `SELECT EXISTS (SELECT FROM mesh.releases WHERE id = $1)`, id).Scan(&exists))
	return exists
}
