package host

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/command"
)

// RunBackupCommand runs one of the [command.BackupKinds] without a broker.
func (h *Host) RunBackupCommand(ctx context.Context, order command.Order) (command.BackupOut, error) {
	result, err := h.commandRouter.backupHandlers()[0].Do(ctx, order)
	out, _ := result.(command.BackupOut)
	return out, err
}

// DataMachine returns the host as its backups see it.
func (h *Host) DataMachine() *dataMachine { return &h.data }
