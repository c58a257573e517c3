package dashboard

import (
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

func planApproval(r *request) (*plan, error) {
	id := r.http.PathValue("batch")
	list, err := call(r, api.BatchList, api.None{})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list.Batches, func(b api.Batch) bool { return b.ID == id })
	if i < 0 {
		return nil, &api.Error{Code: api.CodeNotFound, Message: "batch " + id + " not found"}
	}
	batch := list.Batches[i]
	p := &plan{
		Title: "Approve batch " + id, Verb: "Approve", Back: link{Label: "Approvals", URL: "/approvals"}, Nothing: r.approvalObstacle(batch),
		Warnings: []api.PlanWarning{{
			Message: "requested by " + batch.By + ": " + batch.Reason,
			Remedy:  fmt.Sprintf("the commands run after %s; it has %d", count(batch.Required, "approval"), len(batch.Approvals)),
		}},
		basis: batch.ID,
		apply: func(r *request) (string, error) {
			_, err := call(r, api.BatchApprove, api.BatchRef{ID: id})
			return "/approvals", err
		},
	}
	for _, leaf := range batch.Scope {
		p.Steps = append(p.Steps, planStep{Title: "run " + leaf.Kind + " on " + leaf.Subject})
	}
	return p, nil
}

// approvalObstacle returns why the operator cannot approve a batch, or "" if they can.
func (r *request) approvalObstacle(batch api.Batch) string {
	switch {
	case batch.State != api.BatchPending:
		return "this batch is already " + batch.State
	case batch.By == r.User():
		return "you requested this batch, so another operator must approve it"
	case slices.Contains(batch.Approvals, r.User()):
		return "you have already approved this batch"
	}
	return ""
}
