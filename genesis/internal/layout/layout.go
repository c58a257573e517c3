// Package layout names the files of an installation directory. Later releases and backups depend on these paths.
package layout

import (
	"path/filepath"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// Repositories is the directory of bare repositories the catalogue serves and watches.
const Repositories = "/var/lib/mesh/repositories"

// ImageRecordFile is relative to the installation, and is part of backups.
const ImageRecordFile = "genesis/images.json"

// Programs are the binaries copied into the installation.
var Programs = []string{"mesh-host", "mesh-registry", "mesh-genesis"}

// Paths that the installer creates, in order of removal. The journal marks the directory as an installation,
// so it is removed after all of them.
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

// PortsFile returns the path of the recorded ports.
func (l Layout) PortsFile() string { return l.Path("genesis", "ports.json") }

// ProgramFile returns the path of an installed binary.
func (l Layout) ProgramFile(name string) string { return l.Path("programs", name) }

// NodeRoot returns the root directory of this machine's node.
func (l Layout) NodeRoot() string { return l.Path("node") }

// NodePath maps a path in a declaration to its location under the node's root directory.
func (l Layout) NodePath(declared string) string { return l.Path("node", declared) }

// OperatorFile returns the path of the operator's CLI context file.
func (l Layout) OperatorFile() string { return l.Path("operator.json") }

// MarkerFile returns the path of an empty file that every child process of the installer inherits open.
//
// Children of a killed installer (a compiler, git, initdb) would keep writing while the next run works, so
// that run terminates every process that has the marker open. The host closes inherited descriptors when it
// detaches, so it and its servers are not affected.
func (l Layout) MarkerFile() string { return l.Path("genesis", "mark") }

// TempDir returns the directory for temporary files. Each run empties it first.
func (l Layout) TempDir() string { return l.Path("genesis", "tmp") }

// RestoreStateFile returns the path of a file that exists only if the installation comes from a backup.
func (l Layout) RestoreStateFile() string { return l.Path("genesis", "restore.json") }

// HandOverFile returns the path of the file that marks the hand-over as complete. Once it exists, the mesh
// builds and pushes its own modules and the installer no longer does.
func (l Layout) HandOverFile() string { return l.Path("genesis", "adopted.json") }

// FoundationFile returns the path of the file that records the kind of foundation.
func (l Layout) FoundationFile() string { return l.Path("genesis", "foundation") }

// ResultFile returns the path where a module's init build result is stored until the hand-over.
func (l Layout) ResultFile(module string) string {
	return l.Path("genesis", "results", module+".json")
}

// SourceDir returns the bare repository that Mesh's own modules are built from.
func (l Layout) SourceDir() string {
	return filepath.Join(l.NodePath(Repositories), "mesh.git")
}

// Host returns the layout of the host's files.
func (l Layout) Host() host.Layout { return host.NewLayout(l.NodeRoot()) }

// PortsAreFinal reports whether the host's configuration or the nodes of a restored mesh depend on the
// recorded ports. Until then, they are chosen again if another program takes one.
func (l Layout) PortsAreFinal() bool {
	return fsutil.Exists(l.Host().ConfigFile()) || fsutil.Exists(l.RestoreStateFile())
}

// HandedOver reports whether the hand-over is complete.
func (l Layout) HandedOver() bool { return fsutil.Exists(l.HandOverFile()) }

// ReadResult reads the build result in [Layout.ResultFile].
func (l Layout) ReadResult(module string) (*schema.Result, error) {
	result := &schema.Result{}
	if err := files.ReadJSON(l.ResultFile(module), result); err != nil {
		return nil, err
	}
	return result, nil
}
