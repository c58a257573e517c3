// Package layout names the files of an installation directory. Later releases and backups depend on these paths.
package layout

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// Repositories is the directory of bare repositories the catalogue serves and watches.
const Repositories = "/var/lib/mesh/repositories"

// ImageRecordFile records which server images the mesh was installed with. The path is relative to the
// installation directory, and backups include the file.
const ImageRecordFile = "genesis/images.json"

// Programs are the binaries copied into the installation.
var Programs = []string{"mesh-host", "mesh-registry", "mesh-genesis"}

// Paths that the installer creates, in the order in which uninstall removes them. The journal file is not
// listed: it marks the directory as an installation, so it is removed last.
var (
	DisposablePaths = []string{"programs", "addresses.sh", "carried", "genesis/build", "genesis/tmp", "genesis/mark"} // every install recreates these
	DataPaths       = []string{"broker", "registry", "postgres", "operator.json", "node"}
)

// Layout resolves paths inside an installation directory.
type Layout struct{ Dir string }

// Path joins elements to the installation directory.
func (l Layout) Path(elements ...string) string {
	return filepath.Join(append([]string{l.Dir}, elements...)...)
}

// KeyFile returns the path of a key, certificate or password.
func (l Layout) KeyFile(name string) string { return l.Path("genesis", "keys", name) }

// JournalFile returns the path of the journal, whose presence marks the directory as an installation.
func (l Layout) JournalFile() string { return l.Path("genesis", "journal.jsonl") }

// PortsFile returns the path of the file that records the installation's TCP ports.
func (l Layout) PortsFile() string { return l.Path("genesis", "ports.json") }

// ProgramFile returns the path of an installed binary.
func (l Layout) ProgramFile(name string) string { return l.Path("programs", name) }

// NodeRoot returns the directory under which this machine's mesh-host stores its state and the modules'
// files.
func (l Layout) NodeRoot() string { return l.Path("node") }

// NodePath maps a path in a declaration to its location under the node's root directory.
func (l Layout) NodePath(declared string) string { return l.Path("node", declared) }

// OperatorFile returns the path of the operator's CLI context file.
func (l Layout) OperatorFile() string { return l.Path("operator.json") }

// MarkerFile returns the path of an empty file used to find processes left behind by a killed installer, such
// as git or initdb. They would otherwise keep writing during the next run.
//
// The installer keeps the file open, so its children inherit the descriptor. The next installer run stops
// every process that still has the file open. mesh-host closes the descriptor when it detaches, so mesh-host
// and its servers keep running.
func (l Layout) MarkerFile() string { return l.Path("genesis", "mark") }

// TempDir returns the directory for temporary files. The installer empties it at the start of each run.
func (l Layout) TempDir() string { return l.Path("genesis", "tmp") }

// RestoreStateFile returns the path of the file that records a restore's backup ID and epoch. It exists only
// if the mesh was restored from a backup.
func (l Layout) RestoreStateFile() string { return l.Path("genesis", "restore.json") }

// RecoveringFile returns the path of the file that exists from the start of a recovery from a target until the installer has
// followed it to its end.
func (l Layout) RecoveringFile() string { return l.Path("genesis", "recovering") }

// MoveStateFile returns the path of the file that exists while the mesh is moving to external servers.
func (l Layout) MoveStateFile() string { return l.Path("genesis", "move.json") }

// AddressChangeFile returns the path of the file that exists while a repair is changing the mesh's address.
func (l Layout) AddressChangeFile() string { return l.Path("genesis", "address-change.json") }

// KeyChangeFile returns the path of the file that exists while a repair is replacing the mesh's keys.
func (l Layout) KeyChangeFile() string { return l.Path("genesis", "key-change.json") }

// StagedKeysDir returns the directory in which that repair creates the new keys.
func (l Layout) StagedKeysDir() string { return l.Path("genesis", "new-keys") }

// RetiredCAsFile returns the path of the file that lists the fingerprints of the mesh's replaced CAs.
func (l Layout) RetiredCAsFile() string { return l.KeyFile("retired-cas") }

// HandOverFile returns the path of the file that records that the controller has taken over from the
// installer. Once it exists, the mesh builds and pushes its own modules and the installer no longer does.
func (l Layout) HandOverFile() string { return l.Path("genesis", "adopted.json") }

// FoundationFile returns the path of the file that records whether the foundation runs as processes or as
// containers.
func (l Layout) FoundationFile() string { return l.Path("genesis", "foundation") }

// ServicesFile returns the path of the file that exists while the control plane runs as services: from an installation without
// an engine until the end of its move into containers.
func (l Layout) ServicesFile() string { return l.Path("genesis", "services") }

// PublicAddressFile returns the path that holds --public-address until the controller has it.
func (l Layout) PublicAddressFile() string { return l.Path("genesis", "public-address") }

// ResultFile returns the path where the installer saves a module's build result until the controller's
// database exists.
func (l Layout) ResultFile(module string) string {
	return l.Path("genesis", "results", module+".json")
}

// SourceDir returns the bare repository that Mesh's own modules are built from.
func (l Layout) SourceDir() string {
	return filepath.Join(l.NodePath(Repositories), "mesh.git")
}

// Host returns the layout of the host's files.
func (l Layout) Host() host.Layout { return host.NewLayout(l.NodeRoot()) }

// PortsAreFinal reports whether the installer must reuse the ports listed in [Layout.PortsFile], even if one
// is already in use. The ports become final when the host's configuration is written. In a restored mesh they
// are always final, because the nodes already use them.
func (l Layout) PortsAreFinal() bool {
	return files.Exists(l.Host().ConfigFile()) || files.Exists(l.RestoreStateFile())
}

// HandedOver reports whether the controller has taken over the mesh from the installer.
func (l Layout) HandedOver() bool { return files.Exists(l.HandOverFile()) }

// ReadExternal returns the servers that the installation uses but does not run.
func (l Layout) ReadExternal() (external.Services, error) {
	text, err := os.ReadFile(l.Path(external.File))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return external.Services{}, err
	}
	return external.Decode(text)
}

// ReadResult reads the build result in [Layout.ResultFile].
func (l Layout) ReadResult(module string) (*schema.Result, error) {
	result := &schema.Result{}
	if err := files.ReadJSON(l.ResultFile(module), result); err != nil {
		return nil, err
	}
	return result, nil
}
