package approvals_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/approvals"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

func TestMain(m *testing.M) { simulator.Main(m) }

// plainQueue is a command queue without batch support.
type plainQueue struct{}

func (plainQueue) Enqueue(context.Context, pgx.Tx, extension.Command) (string, error) {
	return "c1", nil
}
func (plainQueue) Cancel(context.Context, pgx.Tx, string) error { return nil }

// batchQueue records the batches that are released and cancelled.
type batchQueue struct {
	plainQueue
	calls []string
}

func (b *batchQueue) CreateBatch(context.Context, pgx.Tx, extension.Batch) (api.BatchOut, error) {
	return api.BatchOut{}, errors.New("unexpected call to CreateBatch")
}

func (b *batchQueue) ReleaseBatch(context.Context, pgx.Tx, string) error {
	b.calls = append(b.calls, "released")
	return nil
}

func (b *batchQueue) CancelBatch(_ context.Context, _ pgx.Tx, _, why string) error {
	b.calls = append(b.calls, "cancelled: "+why)
	return nil
}

type mesh struct {
	*simulator.Simulation
	t *testing.T
}

func newMesh(t *testing.T, queue extension.Commands, requiredApprovals int, operators ...string) *mesh {
	t.Helper()
	t.Parallel()
	commands := extension.Extension{Name: "commands", Gives: extension.Ports{Commands: queue}}
	m := &mesh{simulator.New(t, extension.Config{Extensions: []extension.Extension{approvals.Extension(requiredApprovals), iam.Extension(), commands}}), t}
	for _, name := range operators {
		err := m.Store.Tx(t.Context(), func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, name, name) })
		if err != nil {
			t.Fatal(err)
		}
	}
	m.Settle()
	return m
}

func (m *mesh) createBatch(batch extension.Batch) (out api.BatchOut, err error) {
	err = m.Context().Transact(m.t.Context(), func(tx pgx.Tx) error {
		out, err = m.Context().Quorum.Create(m.t.Context(), tx, batch)
		return err
	})
	return out, err
}

func (m *mesh) admitCommand(batch, node, kind string) (held bool, err error) {
	err = m.Context().Transact(m.t.Context(), func(tx pgx.Tx) error {
		held, err = m.Context().Quorum.Admit(m.t.Context(), tx, batch, node, kind)
		return err
	})
	return held, err
}

func (m *mesh) approveAs(operator, id string) (api.Batch, error) {
	return api.BatchApprove.Do(m.t.Context(), m.As(extension.Caller{Name: operator, Actions: []string{"mesh:*:*"}}), api.BatchRef{ID: id})
}

var twoNodeBatch = extension.Batch{
	By: "anna", Tenant: "a", Reason: "disks are full", Scope: []api.BatchLeaf{{Subject: "n1", Kind: "node.prune"}, {Subject: "n2", Kind: "node.prune"}},
}

func TestBatchIsHeldUntilLastApproval(t *testing.T) {
	queue := &batchQueue{}
	m := newMesh(t, queue, 2, "max", "eve")
	out, err := m.createBatch(twoNodeBatch)
	if err != nil || !out.Held || out.Required != 2 || out.Size != 2 || out.BatchID == "" {
		t.Fatalf("Create() = %+v, %v; want a held batch of size 2 that needs 2 approvals", out, err)
	}
	if held, err := m.admitCommand(out.BatchID, "n1", "node.prune"); err != nil || !held {
		t.Errorf("Admit() = %v, %v; want held", held, err)
	}
	for _, outside := range [][2]string{{"n3", "node.prune"}, {"n1", "resource.exec"}} {
		if _, err := m.admitCommand(out.BatchID, outside[0], outside[1]); err == nil || !strings.Contains(err.Error(), "outside the scope") {
			t.Errorf("Admit(%v) = %v, want an out-of-scope error", outside, err)
		}
	}
	if _, err := m.approveAs("anna", out.BatchID); err == nil {
		t.Error("the requester approved their own batch")
	}
	if found := m.Hosts[0].SelfCheck(t.Context()).Findings; len(found) != 1 || found[0].Fix != "mesh batch approve "+out.BatchID {
		t.Errorf("findings = %+v, want one that suggests approving the batch", found)
	}
	for range 2 { // repeated approvals by one operator count once
		if batch, err := m.approveAs("max", out.BatchID); err != nil || batch.State != api.BatchPending || len(queue.calls) != 0 {
			t.Errorf("after one approval: %+v, %v; want pending", batch, err)
		}
	}
	if batch, err := m.approveAs("eve", out.BatchID); err != nil || batch.State != api.BatchApproved || strings.Join(queue.calls, " ") != "released" {
		t.Errorf("after two approvals: %+v, %v; want approved and released", batch, err)
	}
	list, err := api.BatchList.Do(t.Context(), m, api.None{})
	if err != nil || len(list.Batches) != 1 {
		t.Fatal(list, err)
	}
	if b := list.Batches[0]; b.Tenant != "a" || b.Reason != twoNodeBatch.Reason || b.By != "anna" || len(b.Scope) != 2 || len(b.Approvals) != 2 {
		t.Errorf("listed batch = %+v, want the requested fields and 2 approvals", b)
	}
	if _, err := m.approveAs("max", out.BatchID); err == nil {
		t.Error("approving an approved batch succeeded, want an error")
	}
}

func TestUnapprovedBatchExpires(t *testing.T) {
	queue := &batchQueue{}
	m := newMesh(t, queue, 1, "max")
	batch := twoNodeBatch
	batch.NotAfter = m.Now().Add(10 * time.Minute)
	out, err := m.createBatch(batch)
	if err != nil {
		t.Fatal(err)
	}
	m.Advance(9 * time.Minute)
	if len(queue.calls) != 0 {
		t.Errorf("queue calls before the deadline = %v, want none", queue.calls)
	}
	m.Advance(2 * time.Minute)
	if strings.Join(queue.calls, " ") != "cancelled: batch was not approved in time" {
		t.Errorf("queue calls after the deadline = %v, want one cancellation", queue.calls)
	}
	if _, err := m.approveAs("max", out.BatchID); err == nil {
		t.Error("approving an expired batch succeeded, want an error")
	}
	if _, err := m.admitCommand(out.BatchID, "n1", "node.prune"); err == nil {
		t.Error("an expired batch admitted a command")
	}
}

func TestBatchIsNotHeldWithoutOtherApprovers(t *testing.T) {
	m := newMesh(t, &batchQueue{}, 2)
	if _, err := api.OperatorAdd.Do(t.Context(), m, api.OperatorAddIn{Name: "reader", Grants: []api.Grant{{Role: "viewer"}}}); err != nil {
		t.Fatal(err)
	}
	if out, err := m.createBatch(twoNodeBatch); err != nil || out.Held || out.Required != 0 {
		t.Errorf("Create() = %+v, %v; want no approvals required", out, err)
	}
}

func TestApproveFailsWithoutQueueBatchSupport(t *testing.T) {
	m := newMesh(t, plainQueue{}, 1, "max")
	out, err := m.createBatch(twoNodeBatch)
	if err != nil {
		t.Fatal(err)
	}
	var apiErr *api.Error
	if _, err := m.approveAs("max", out.BatchID); !errors.As(err, &apiErr) || apiErr.Code != api.CodeUnsupported {
		t.Errorf("error = %v, want UNSUPPORTED", err)
	}
}

func TestServersOperatorCountsAsApproverOnlyIfSomeoneUsesIt(t *testing.T) {
	type addition struct{ by, name, role string }
	setup := addition{"operator", "anna", "admin"}
	for name, c := range map[string]struct {
		additions []addition
		want      int
	}{
		"sole owner":                   {[]addition{setup}, 0},
		"owner and colleague":          {[]addition{setup, {"anna", "max", "admin"}}, 1},
		"someone works on the server":  {[]addition{setup, {"operator", "max", "viewer"}}, 1},
		"the installer has run":        {[]addition{setup, {"installer@mesh-genesis", "max", "viewer"}}, 0},
		"requester who cannot approve": {[]addition{{"operator", "anna", "viewer"}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t, &batchQueue{}, 3, "operator")
			err := m.Store.Tx(t.Context(), func(tx pgx.Tx) error {
				if err := extension.PutOperator(t.Context(), tx, "installer@mesh-genesis", "token"); err != nil {
					return err
				}
				return extension.SetOperatorExpiry(t.Context(), tx, "installer@mesh-genesis", m.Now().Add(24*time.Hour))
			})
			if err != nil {
				t.Fatal(err)
			}
			server := m.As(extension.Caller{Name: "operator", Actions: []string{"mesh:*:*"}})
			if _, err := api.OperatorRemove.Do(t.Context(), server, api.OperatorRef{Name: "anna"}); err != nil { // the simulator's own
				t.Fatal(err)
			}
			for _, a := range c.additions {
				caller := m.As(extension.Caller{Name: a.by, Actions: []string{"mesh:*:*"}})
				if _, err := api.OperatorAdd.Do(t.Context(), caller, api.OperatorAddIn{Name: a.name, Grants: []api.Grant{{Role: a.role}}}); err != nil {
					t.Fatal(err)
				}
			}
			if out, err := m.createBatch(twoNodeBatch); err != nil || out.Required != c.want {
				t.Errorf("Create() = %+v, %v; want %d required approvals", out, err, c.want)
			}
		})
	}
}
