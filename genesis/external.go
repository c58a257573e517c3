package genesis

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/external"
)

// ExternalOptions selects an existing PostgreSQL cluster, RabbitMQ cluster, S3 bucket or git repository. The
// installation saves them, so later runs need them only to change an address or a password.
type ExternalOptions = external.Options

// resolveExternal sets in.services from the options and the installation's saved servers. It reads the
// password files only once, because they may be pipes.
func (in *Installer) resolveExternal() error {
	if in.services != (external.Services{}) {
		return nil
	}
	saved, err := in.layout().ReadExternal()
	if err != nil {
		return err
	}
	services, err := in.External.Apply(saved)
	if err != nil {
		return err
	}
	if added := services.Added(saved); len(added) > 0 && in.layout().PortsAreFinal() {
		return fmt.Errorf("the mesh in %s was installed without %s: use mesh-genesis move, which copies its data", in.Dir, strings.Join(added, ", "))
	}
	in.services = services
	return nil
}

// resolveExternalFromBackup sets r.services. The options can replace a server that was external at the time
// of the backup.
func (r *Restorer) resolveExternalFromBackup() error {
	backedUp, err := external.Decode(r.installation.Files[external.File])
	if err != nil {
		return err
	}
	saved, err := r.layout().ReadExternal() // set if an interrupted restore had other options
	if err != nil {
		return err
	}
	if r.services, err = r.External.Apply(cmp.Or(saved, backedUp)); err != nil {
		return err
	}
	if added := r.services.Added(backedUp); len(added) > 0 {
		return fmt.Errorf("the mesh in the backup was installed without %s: restore it as it was, then use mesh-genesis move. Nothing was changed",
			strings.Join(added, ", "))
	}
	return nil
}

func (in *Installer) saveExternal() error {
	if in.services == (external.Services{}) {
		return nil
	}
	return fsutil.WriteJSON(in.layout().Path(external.File), in.services)
}
