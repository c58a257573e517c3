package appdata

import (
	"context"
	"errors"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/backupindex"
)

// claimTarget makes the task write as the target's writer. It returns the writer instead if that is another mesh.
func (t *task) claimTarget(ctx context.Context, kind string) (replacedBy *api.BackupWriter, err error) {
	if t.Claim == nil {
		return nil, nil
	}
	t.store, err = t.store.Claim(ctx, backupindex.Claim(t.BackupIn))
	if err == nil {
		return nil, nil
	}
	if replaced, ok := errors.AsType[*backupstore.ReplacedError](err); ok {
		if t.Claim.Force { // it has lost to a simultaneous claim
			return nil, err
		}
		return &api.BackupWriter{Number: replaced.By.Number, Since: replaced.By.Since}, nil
	}
	if errors.Is(err, backupstore.ErrClaimPending) && kind == command.BackupScan.Name { // a full target must not prevent a recovery
		t.notes = append(t.notes, err.Error())
		return nil, nil
	}
	if refusal := t.store.Probe(ctx); errors.Is(refusal, restic.ErrNoAccess) { // this error has a remedy
		return nil, refusal
	}
	return nil, err
}
