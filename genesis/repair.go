package genesis

import (
	"context"
	"io"

	"github.com/mesh-control/mesh/genesis/internal/repair"
	"github.com/mesh-control/mesh/reconcile/api"
)

// RepairOptions holds the consents for [Installer.Repair].
type RepairOptions struct {
	PushPending bool            // a change of address may also deploy the node's pending changes
	NewKeys     *NewKeysOptions // replace every key of the mesh
}

// NewKeysOptions configures a replacement of the mesh's keys.
type NewKeysOptions struct {
	KeyFile string // has the new recovery key, and is created if it does not exist; required if the mesh has a recovery key
	// DerivedKey takes the place of KeyFile for mesh setup, which keeps the key on the workstation. It has only what the mesh
	// stores of the key, as JSON.
	DerivedKey io.Reader
	// Confirm, if set, is called before anything changes. An error cancels the replacement.
	Confirm func(ctx context.Context, status api.KeyStatus) error
}

// Repair restores access to the mesh in Dir after its disk has filled, its operator's token was lost or replaced, or its machine got
// another address. Address and PublicAddress are optional. Repair changes only what is broken, and resumes when it is run again.
func (in *Installer) Repair(ctx context.Context, options RepairOptions) error {
	converted := repair.Options{PushPending: options.PushPending, NewKeys: (*repair.NewKeysOptions)(options.NewKeys)}
	return in.run(func(s *installSteps) error { return repair.Run(ctx, &s.Installation, converted) })
}
