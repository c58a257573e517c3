package genesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"go/version"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/preflight"
	"github.com/mesh-control/mesh/genesis/internal/rollout"
	"github.com/mesh-control/mesh/internal/hint"
)

// Upgrade imports the images, Go modules and source code of a newer Mesh release into a running mesh. It
// changes nothing on any node; [Installer.ApplyUpgrade] also builds and pushes. It is safe to repeat.
func (in *Installer) Upgrade(ctx context.Context) error {
	if check := preflight.CheckSource(in.Source); check.Level == preflight.Fail {
		return fmt.Errorf("%s; %s", check.Message, check.Fix)
	}
	if err := in.checkHasEngine(); err != nil {
		return err
	}
	plugins := &pluginUpgrade{in: in}
	return in.rerunPhases(ctx,
		journal.Phase{Name: "plugins", Run: plugins.check},
		journal.Phase{Name: "carry", Run: in.importShippedImagesAndGoModules},
		journal.Phase{Name: "source", Run: plugins.fetchSource},
		journal.Phase{Name: "go", Run: in.checkBuilderGoVersion},
	)
}

// ApplyUpgrade imports a release like [Installer.Upgrade], builds it, and rolls out the control plane and then the
// hosts. It stops at the first failure, and continues there when it is run again. It compiles only the modules for whose
// source and nodes the release has no programs.
//
// It runs the program mesh from in.Programs, which reports the progress of builds and pushes.
func (in *Installer) ApplyUpgrade(ctx context.Context) error {
	if err := in.checkCLIIsInstalled(); err != nil {
		return err
	}
	if err := in.Upgrade(ctx); err != nil {
		return err
	}
	_, goImage, err := in.builderGoVersion(ctx)
	if err != nil {
		return err
	}
	client := in.apiClient()
	defer client.Close()
	run := func(ctx context.Context, args ...string) error {
		cmd := exec.CommandContext(ctx, in.programFile("mesh"), append(args, "--yes", "--context", in.installerContextFile())...)
		cmd.Stdout, cmd.Stderr = in.Out, in.Out
		return cmd.Run()
	}
	err = rollout.Upgrade{
		Controller: client, RunCLI: run, ImportPackaged: in.importPackagedBuilds, Node: in.Node, GoImage: goImage, All: in.UpgradeAll, Out: in.Out,
	}.Run(ctx)
	if err != nil {
		return err
	}
	return in.upgradeUnusedServers(ctx, client)
}

func (in *Installer) checkCLIIsInstalled() error {
	if cli := in.programFile("mesh"); !fsutil.Exists(cli) {
		return fmt.Errorf("%s is missing: install the package mesh of the same release, or run make build", cli)
	}
	return nil
}

// ImportImages imports the images and Go modules shipped with the installer into a running mesh. Unlike
// [Installer.Upgrade], it does not import Mesh's source code.
func (in *Installer) ImportImages(ctx context.Context) error {
	return in.rerunPhases(ctx,
		journal.Phase{Name: "carry", Run: in.importShippedImagesAndGoModules},
		journal.Phase{Name: "go", Run: in.checkBuilderGoVersion},
	)
}

// rerunPhases runs the given installation phases again in a running mesh. It does not record them in the
// journal, which tracks only the progress of the installation.
func (in *Installer) rerunPhases(ctx context.Context, phases ...journal.Phase) error {
	if err := in.resolveInstallDir(); err != nil {
		return err
	}
	if !in.layout().HandedOver() {
		return fmt.Errorf("no mesh is installed in %s: check --dir, or run mesh-genesis install", in.Dir)
	}
	unlock, err := in.prepareAndLockDirectory(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err := errors.Join(in.checkNoAddressChange(), in.loadInstallation()); err != nil {
		return err
	}
	if err := in.servers.UpdateLaunchers(); err != nil {
		return err
	}
	if !in.repairing { // a repair first makes sure that the database's address leads to this machine
		in.authenticate(ctx)
	}
	for _, p := range phases {
		note, err := p.Run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", p.Name, err)
		}
		if note != "" {
			fmt.Fprintf(in.Out, "%-7s %s\n", p.Name, note)
		}
	}
	return nil
}

// checkBuilderGoVersion returns a message that says whether the builders' Go toolchain is new enough for this Mesh
// version and, if not, how to upgrade it.
func (in *Installer) checkBuilderGoVersion(ctx context.Context) (string, error) {
	if in.toolchains["go"] == "" {
		return "no Go toolchain was carried; builders need " + runtime.Version(), nil
	}
	current, replacement, err := in.builderGoVersion(ctx)
	if err != nil {
		return "", err
	}
	client := in.apiClient()
	defer client.Close()
	canDeploy, _ := rollout.CanDeploy(ctx, client) // an import needs no controller, and each accepts a push
	return goUpgradeAdvice(current, runtime.Version(), in.Node, replacement, canDeploy), nil
}

// builderGoVersion returns the Go version that the mesh compiles with. If that is older than this release's, it also
// returns the imported toolchain image by digest. A tag would not work: builders of earlier releases cache what a tag resolves to.
func (in *Installer) builderGoVersion(ctx context.Context) (current, replacement string, err error) {
	_, client, err := in.activeRegistry(ctx)
	if err != nil {
		return "", "", err
	}
	defer client.Close()
	built, _ := client.Newest(ctx, controlplane.BuilderModule) // on error, the version is left empty and treated as outdated
	current, image := built.Artifacts["program"].Toolchain, in.toolchains["go"]
	if image == "" || version.Compare(current, runtime.Version()) >= 0 {
		return current, "", nil
	}
	digest, err := client.ResolveUpstream(ctx, image)
	return current, image + "@" + digest, err
}

func goUpgradeAdvice(currentVersion, requiredVersion, node, image string, canDeploy bool) string {
	if version.Compare(currentVersion, requiredVersion) >= 0 {
		return "the mesh compiles with " + currentVersion
	}
	release := "mesh push " + node
	if canDeploy {
		release = hint.Apply(controlplane.BuilderModule)
	}
	return fmt.Sprintf("this release uses %s, and the mesh was built with %s. Unless you use --apply, run this for each builder:\n"+
		"        mesh assign builder --node %s --set toolchain-go=%s && %s", requiredVersion, cmp.Or(currentVersion, "an unknown version"), node, image, release)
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
