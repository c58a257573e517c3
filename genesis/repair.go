package genesis

import (
	"context"

	"github.com/mesh-control/mesh/genesis/internal/repair"
)

// RepairOptions holds the consents for [Installer.Repair].
type RepairOptions struct {
	PushPending bool // a change of address may also deploy the node's pending changes
}

// Repair restores access to the mesh in Dir after its disk has filled, its operator's token was lost or replaced, or its machine got
// another address. Address and PublicAddress are optional. Repair changes only what is broken, and resumes when it is run again.
func (in *Installer) Repair(ctx context.Context, options RepairOptions) error {
	return in.run(func(s *installSteps) error { return repair.Run(ctx, &s.Installation, repair.Options(options)) })
}
