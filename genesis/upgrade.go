package genesis

import (
	"context"
	"io"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/convert"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/genesis/internal/upgrade"
)

// Upgrade imports the images, Go modules and source code of a newer Mesh release into a running mesh. It
// changes nothing on any node; [Installer.ApplyUpgrade] also builds and pushes. It is safe to repeat.
func (in *Installer) Upgrade(ctx context.Context) error {
	return in.run(func(s *installSteps) error { return s.upgrader().Import(ctx) })
}

// ApplyUpgrade imports a release like [Installer.Upgrade], builds it, and rolls out the control plane, every host and the
// ingresses. It stops at the first failure, and continues there when it is run again. It compiles only the modules for whose
// source and nodes the release has no programs.
//
// It runs the program mesh from in.Programs, which reports the progress of builds and pushes.
func (in *Installer) ApplyUpgrade(ctx context.Context) error {
	return in.run(func(s *installSteps) error { return s.upgrader().Apply(ctx, s.UpgradeAll) })
}

// ImportImages imports the images and Go modules shipped with the installer into a running mesh. Unlike
// [Installer.Upgrade], it does not import Mesh's source code.
func (in *Installer) ImportImages(ctx context.Context) error {
	return in.run(func(s *installSteps) error { return s.upgrader().ImportImages(ctx) })
}

// ServerOptions select what [Installer.UpgradeServers] does. The zero value upgrades.
type ServerOptions struct {
	Revert        bool // return to the version and the data from before the upgrade
	DiscardWrites bool // accept that Revert discards the later writes
	DeleteOldData bool // delete the data that was retained for Revert
}

// UpgradeServers takes modules such as postgres, by default all, to the major versions of the release that [Installer.ApplyUpgrade] has
// rolled out. It is safe to interrupt and to repeat.
func (in *Installer) UpgradeServers(ctx context.Context, options ServerOptions, modules ...string) error {
	return in.run(func(s *installSteps) error {
		return s.upgrader().UpgradeServers(ctx, upgrade.ServerOptions(options), modules...)
	})
}

// ConvertDataCommand is the command with which [Installer.UpgradeServers] runs mesh-genesis in a server's container.
const ConvertDataCommand = convert.Subcommand

// ConvertData implements [ConvertDataCommand].
func ConvertData(ctx context.Context, args []string, out io.Writer) error {
	return convert.Main(ctx, args, out)
}

// InstallationOf reports whether repoPath is an installation's git repository of Mesh's own source code. If
// so, it also returns the installation directory.
func InstallationOf(repoPath string) (dir string, ok bool) {
	repoPath, err := filepath.Abs(repoPath)
	if err != nil {
		return "", false
	}
	dir, ok = strings.CutSuffix(repoPath, layout.Layout{Dir: "/"}.SourceDir())
	return dir, ok && layout.Layout{Dir: dir}.HandedOver()
}

func (in *installSteps) upgrader() *upgrade.Upgrader {
	plugins := &pluginUpgrade{in: in}
	return upgrade.New(&in.Installation, upgrade.Release{
		Source:       in.Source,
		CheckPlugins: plugins.check,
		Carry:        in.importShippedImagesAndGoModules,
		FetchSource:  plugins.fetchSource,
		GoImage:      func() string { return in.toolchains["go"] },
		ProgramFile:  in.programFile,
		NewBuild:     in.installerBuild,
		DraftWithoutPlugins: func(ctx context.Context) (*source.Draft, error) {
			draft, _, err := in.draftSource(ctx, "", nil)
			return draft, err
		},
	})
}
