package backupindex

import (
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/command"
)

// Claim converts the claim of a command that has one.
func Claim(in command.BackupIn) backupstore.Claim {
	return backupstore.Claim{Mesh: in.Claim.Mesh, Epoch: in.Claim.Epoch, Force: in.Claim.Force, Time: in.Time}
}
