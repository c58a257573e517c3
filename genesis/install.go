package genesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// Installer installs a mesh on this machine. If Dir already contains an installation, Mesh, Node, Address,
// Engine and Foundation default to that installation's values.
type Installer struct {
	Dir      string // installation directory
	Mesh     string // name of the mesh; default "mesh"
	Node     string // node name of this machine; default "n1"
	Address  string // IP address at which containers and other machines reach this machine; default is its container bridge address
	Engine   string // container engine socket as unix:///path, or "none" for a trial without containers; default is Docker's
	Source   string // path or URL of a Mesh checkout, or of a repository created by [AssembleSource]
	Programs string // directory that contains the Mesh binaries
	Carried  string // directory of images and Go modules for air-gapped installs; also caches locally built images; default Dir/carried
	Port     int    // lowest port to use; default 7400
	Out      io.Writer
	// Foundation selects how the registry, PostgreSQL and the broker run: FoundationProcesses or
	// FoundationContainers. The default is containers if the installer ships with their images, and processes
	// otherwise.
	Foundation string
	// External selects servers that Mesh does not run. An external database, broker or S3 bucket implies
	// FoundationContainers for the remaining servers.
	External ExternalOptions
	// Marks lets the next installer run kill child processes that this run leaves behind. Each child inherits
	// an open marker file, which identifies it later. This affects all children of the current process, so
	// set Marks only in a dedicated installer program.
	Marks bool
	// Offline avoids pulling public images such as busybox:1.35. Their names resolve instead to substitutes
	// built from this machine's packages. A new installation from images shipped with the installer implies
	// Offline.
	Offline bool
	// PublicAddress is the IP address or host name that 1:1 NAT maps to Address. If it is empty, an existing mesh keeps its own.
	PublicAddress string
	// PrivateRange is the IPv4 network of the nodes' private addresses, such as 10.200.0.0/16. If it is empty,
	// a new mesh gets the default and an existing mesh keeps its range.
	PrivateRange string
	// Domain is where modules get their default host names. If it is empty, a new mesh uses localhost and an existing mesh keeps its domain.
	Domain string
	// Toolchains lists the languages, besides Go, for which a toolchain image is built from this machine's
	// packages.
	Toolchains []string
	// ReleaseURL is the directory from which the mesh downloads the files that the package omits. The default is the
	// one that install.sh used.
	ReleaseURL string
	// UpgradeAll makes [Installer.ApplyUpgrade] also deploy the modules that applications use, such as postgres.
	UpgradeAll bool
	// UpgradePlugins lists directories of plugins that an upgrade adds or replaces, because they need the new release.
	UpgradePlugins []string

	steps installSteps // retains its state from one command to the next
}

// Install runs all installation phases. It is safe to run again after success, failure or interruption.
func (in *Installer) Install(ctx context.Context) error {
	return in.run(func(s *installSteps) error { return s.install(ctx) })
}

func (in *installSteps) install(ctx context.Context) error {
	if err := in.ResolveDir(); err != nil {
		return err
	}
	if files.Exists(in.Layout().RecoveringFile()) {
		return fmt.Errorf("a recovery is unfinished in %s: repeat mesh setup --recover or mesh-genesis restore --from, "+
			"or discard it with mesh-genesis uninstall", in.Dir)
	}
	if files.Exists(in.Layout().RestoreStateFile()) && !in.Layout().HandedOver() {
		return fmt.Errorf("a recovery is unfinished in %s: run mesh-genesis restore again with the same file, "+
			"or discard it with mesh-genesis uninstall", in.Dir)
	}
	if files.Exists(in.Layout().MoveStateFile()) {
		return fmt.Errorf("a move is unfinished in %s: run mesh-genesis move again", in.Dir)
	}
	if err := in.CheckInstalledRelease(ctx); errors.Is(err, apiclient.ErrTooOldToUpgrade) {
		return err
	}
	if err := errors.Join(in.CheckNoUnfinishedRepair(), in.applyDefaults(), in.ChooseFoundation(), in.checkPrivateRange(), in.checkDomain()); err != nil {
		return err
	}
	if err := in.preflightNewInstallation(ctx); err != nil {
		return err
	}
	unlock, err := in.PrepareAndLockDirectory(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	defer in.Servers.StopBootstrapRegistry()
	if in.RunsAsServices() && in.Engine != noengine.Name && in.Layout().HandedOver() {
		return journal.Run(ctx, in.Layout(), in.Out, engineAdder{in}.phases())
	}
	return journal.Run(ctx, in.Layout(), in.Out, in.installationPhases())
}

func (in *installSteps) installationPhases() []journal.Phase {
	return []journal.Phase{
		{Name: "preflight", Run: in.runPreflight},
		{Name: "keys", Run: in.installKeysAndPrograms},
		{Name: "registry", Run: in.ensureRegistry},
		{Name: "carry", Run: in.importShippedImagesAndGoModules},
		{Name: "source", Run: in.fetchSourceIfUpgradable},
		{Name: "init build", Run: in.buildInitialModules},
		{Name: "foundation", Run: in.startFoundation},
		{Name: "database", Run: in.Servers.PrepareDatabase},
		{Name: "hand-over", Run: in.handOverToController},
		{Name: "watch", Run: in.waitForCatalogueToReadSource},
		{Name: "builder", Run: in.assignBuilder},
		{Name: "proof", Run: in.verifyImages},
	}
}

// fetchSourceIfUpgradable leaves the source of a mesh whose controller is down. The installation may repair that mesh, but must not
// import an upgrade that it cannot check.
func (in *installSteps) fetchSourceIfUpgradable(ctx context.Context) (string, error) {
	err := in.CheckInstalledRelease(ctx)
	if errors.Is(err, apiclient.ErrTooOldToUpgrade) {
		return "", err
	}
	if err != nil && files.Exists(in.Layout().SourceDir()) {
		return fmt.Sprintf("skipped: %v; mesh-genesis upgrade imports the source", err), nil
	}
	return in.fetchSource(ctx)
}

func (in *installSteps) installKeysAndPrograms(context.Context) (string, error) {
	l := in.Layout()
	k, err := keys.LoadOrCreate(l, in.Mesh)
	if err != nil {
		return "", err
	}
	in.InitFoundationConfig(k)
	if in.Foundation == FoundationContainers {
		if err := k.IssueModuleCertificates(in.Node, in.Servers.ListenIPs()); err != nil {
			return "", err
		}
	}
	if err := in.WriteOperatorContext(); err != nil {
		return "", err
	}
	for _, program := range layout.Programs {
		if err := installProgram(filepath.Join(in.Programs, program), l.ProgramFile(program)); err != nil {
			return "", err
		}
	}
	if err := os.MkdirAll(l.NodePath(layout.Repositories), 0o755); err != nil {
		return "", err
	}
	return "CA, declaration key, operator credential (operator.json)", in.WriteAddressesScript()
}

// installProgram copies a binary to dst. It replaces dst atomically, so a process that is running the old
// binary is not affected.
func installProgram(src, dst string) error {
	text, err := os.ReadFile(src)
	if err != nil {
		return err
	}
	return fsutil.WriteFile(dst, text, 0o755)
}

// Phases returns the names of the installation phases, in order.
func Phases() []string { return journal.Names((&installSteps{}).installationPhases()) }
