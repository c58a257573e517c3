package genesis

import (
	"cmp"
	"os"

	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/internal/install/external"
)

// ExternalOptions selects an existing PostgreSQL cluster, RabbitMQ cluster, S3 bucket or git repository. The
// installation saves them, so later runs need them only to change an address or a password.
type ExternalOptions = external.Options

// Defaults for a new installation.
const (
	defaultMesh   = "mesh"
	defaultNode   = "n1"
	defaultEngine = "unix:///var/run/docker.sock"
)

// applyDefaults fills unset options from the existing installation, then from the defaults.
// [Installer.Preflight] reports options that conflict with the existing installation.
func (in *installSteps) applyDefaults() error {
	existing := &installation.Installation{Dir: in.Dir}
	if err := existing.LoadSavedOptions(); err != nil {
		return err
	}
	in.Mesh = cmp.Or(in.Mesh, existing.Mesh, defaultMesh)
	in.Node = cmp.Or(in.Node, existing.Node, defaultNode)
	in.Address = cmp.Or(in.Address, existing.Address)
	if saved, err := os.ReadFile(in.Layout().PublicAddressFile()); err == nil {
		in.PublicAddress = cmp.Or(in.PublicAddress, string(saved))
	}
	in.Engine = cmp.Or(in.Engine, existing.Engine, findEngine())
	return in.ResolveExternal()
}
