package genesis

import (
	"cmp"
	"context"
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
	return in.run(func(s *installSteps) error { return s.upgrade(ctx) })
}

func (in *installSteps) upgrade(ctx context.Context) error {
	if check := preflight.CheckSource(in.Source); check.Level == preflight.Fail {
		return fmt.Errorf("%s; %s", check.Message, check.Fix)
	}
	if err := in.CheckHasEngine(); err != nil {
		return err
	}
	plugins := &pluginUpgrade{in: in}
	return in.RerunPhases(ctx,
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
	return in.run(func(s *installSteps) error { return s.applyUpgrade(ctx) })
}

func (in *installSteps) applyUpgrade(ctx context.Context) error {
	if err := in.checkCLIIsInstalled(); err != nil {
		return err
	}
	if err := in.upgrade(ctx); err != nil {
		return err
	}
	_, goImage, err := in.builderGoVersion(ctx)
	if err != nil {
		return err
	}
	client := in.APIClient()
	defer client.Close()
	run := func(ctx context.Context, args ...string) error {
		cmd := exec.CommandContext(ctx, in.programFile("mesh"), append(args, "--yes", "--context", in.InstallerContextFile())...)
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

func (in *installSteps) checkCLIIsInstalled() error {
	if cli := in.programFile("mesh"); !fsutil.Exists(cli) {
		return fmt.Errorf("%s is missing: install the package mesh of the same release, or run make build", cli)
	}
	return nil
}

// ImportImages imports the images and Go modules shipped with the installer into a running mesh. Unlike
// [Installer.Upgrade], it does not import Mesh's source code.
func (in *Installer) ImportImages(ctx context.Context) error {
	return in.run(func(s *installSteps) error { return s.importImages(ctx) })
}

func (in *installSteps) importImages(ctx context.Context) error {
	return in.RerunPhases(ctx,
		journal.Phase{Name: "carry", Run: in.importShippedImagesAndGoModules},
		journal.Phase{Name: "go", Run: in.checkBuilderGoVersion},
	)
}

// checkBuilderGoVersion returns a message that says whether the builders' Go toolchain is new enough for this Mesh
// version and, if not, how to upgrade it.
func (in *installSteps) checkBuilderGoVersion(ctx context.Context) (string, error) {
	if in.toolchains["go"] == "" {
		return "no Go toolchain was carried; builders need " + runtime.Version(), nil
	}
	current, replacement, err := in.builderGoVersion(ctx)
	if err != nil {
		return "", err
	}
	client := in.APIClient()
	defer client.Close()
	canDeploy, _ := rollout.CanDeploy(ctx, client) // an import needs no controller, and each accepts a push
	return goUpgradeAdvice(current, runtime.Version(), in.Node, replacement, canDeploy), nil
}

// builderGoVersion returns the Go version that the mesh compiles with. If that is older than this release's, it also
// returns the imported toolchain image by digest. A tag would not work: builders of earlier releases cache what a tag resolves to.
func (in *installSteps) builderGoVersion(ctx context.Context) (current, replacement string, err error) {
	_, client, err := in.ActiveRegistry(ctx)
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
