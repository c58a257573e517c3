package backup

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Prepare returns the file that [api.BackupWrite] would stream to the named operator.
func (b *Backup) Prepare(ctx context.Context, c *extension.Context, by string) (api.File, error) {
	return b.prepareBackup(ctx, &extension.MethodContext{Context: c, Caller: extension.Caller{Name: by}}, false)
}

// Recipient returns the public recovery key, or "" if the mesh has none.
func Recipient(ctx context.Context, q extension.Queryer) (string, error) {
	key, err := readRecoveryKey(ctx, q)
	if key == nil {
		return "", err
	}
	return key.Recipient, nil
}
