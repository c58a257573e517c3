package appbackup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/command"
)

// escrowStep has a replica's host encrypt its secrets to the recovery key.
type escrowStep struct{ hostStep }

func (escrowStep) describe(s step) string { return "encrypt the secrets to the recovery key" + s.on() }

func (escrowStep) failureRule() failureRule { return failureRule{leavesGap: true} }

func (escrowStep) record(ctx context.Context, tx pgx.Tx, r runner, s step, out command.BackupOut) error {
	r.noteGaps(out.Notes...)
	return r.recordEscrowed(ctx, tx, s.Node, out.Escrowed)
}

// recordEscrowed adds a host's copies for the recovery key to the run's version.
func (r runner) recordEscrowed(ctx context.Context, tx pgx.Tx, node string, escrowed map[string][]byte) error {
	record, err := r.readVersion(ctx, tx, r.Module, r.ID)
	if err != nil {
		return err
	}
	if record == nil {
		return nil
	}
	for name, secret := range record.Replicas[node].Secrets {
		secret.Escrowed = escrowed[name]
		record.Replicas[node].Secrets[name] = secret
	}
	return r.storeVersion(ctx, tx, r.ID, record)
}
