// Package upgrade implements mesh-genesis upgrade and upgrade-servers. It imports a release into a running mesh; packages rollout and
// serverupgrade then deploy it.
package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"go/version"
	"os/exec"
	"runtime"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/initbuild"
	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/preflight"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/rollout"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/registry"
)

// Release gives an [Upgrader] the release that the installer belongs to. The functions must work on the upgrader's installation.
type Release struct {
	Source string // path or URL of the release's source code

	// The phases of an import, in order.
	CheckPlugins func(context.Context) (string, error)
	Carry        func(context.Context) (string, error)
	FetchSource  func(context.Context) (string, error)

	GoImage             func() string // the Go toolchain that Carry has imported, or ""
	ProgramFile         func(name string) string
	NewBuild            func(*registry.Client) initbuild.Build
	DraftWithoutPlugins func(context.Context) (*source.Draft, error) // of the imported source; the caller must close it
}

// Upgrader takes an installation to a release.
type Upgrader struct {
	in      *installation.Installation
	release Release
}

// New returns an upgrader for the mesh in in.Dir, which need not be loaded.
func New(in *installation.Installation, release Release) *Upgrader {
	return &Upgrader{in: in, release: release}
}

// Import imports the release's images, Go modules and source code. It changes nothing on any node.
func (u *Upgrader) Import(ctx context.Context) error {
	if check := preflight.CheckSource(u.release.Source); check.Level == preflight.Fail {
		return fmt.Errorf("%s; %s", check.Message, check.Fix)
	}
	if err := u.in.CheckHasEngine(); err != nil {
		return err
	}
	return u.runPhases(ctx,
		journal.Phase{Name: "plugins", Run: u.release.CheckPlugins},
		journal.Phase{Name: "carry", Run: u.release.Carry},
		journal.Phase{Name: "source", Run: u.release.FetchSource},
		journal.Phase{Name: "go", Run: u.checkBuilderGoVersion},
	)
}

// runPhases refuses a mesh that is too old for this release before it changes anything. It checks again with the installer's own
// identity, because the operator's token may have been revoked.
func (u *Upgrader) runPhases(ctx context.Context, phases ...journal.Phase) error {
	if err := u.in.CheckInstalledRelease(ctx); errors.Is(err, apiclient.ErrTooOldToUpgrade) {
		return err
	}
	return u.in.RerunPhases(ctx, append([]journal.Phase{{Name: "release", Run: u.checkUpgradable}}, phases...)...)
}

// checkUpgradable waits for a controller that is restarting.
func (u *Upgrader) checkUpgradable(ctx context.Context) (string, error) {
	client := u.in.APIClient()
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	return retry.WhileUnavailable(ctx, func() (string, error) { return "", apiclient.CheckUpgradable(ctx, client) })
}

// Apply imports the release, builds it and rolls it out. With all, it also deploys the other modules, such as postgres.
func (u *Upgrader) Apply(ctx context.Context, all bool) error {
	if err := u.CheckCLIIsInstalled(); err != nil {
		return err
	}
	if err := u.Import(ctx); err != nil {
		return err
	}
	_, goImage, err := u.builderGoVersion(ctx)
	if err != nil {
		return err
	}
	client := u.in.APIClient()
	defer client.Close()
	run := func(ctx context.Context, args ...string) error {
		cmd := exec.CommandContext(ctx, u.release.ProgramFile("mesh"), append(args, "--yes", "--context", u.in.InstallerContextFile())...)
		cmd.Stdout, cmd.Stderr = u.in.Out, u.in.Out
		return cmd.Run()
	}
	err = rollout.Upgrade{
		Controller: client, RunCLI: run, ImportPackaged: u.importPackagedBuilds, GoImage: goImage, All: all, Out: u.in.Out,
	}.Run(ctx)
	if err != nil {
		return err
	}
	return u.upgradeUnusedServers(ctx, client)
}

// CheckCLIIsInstalled checks that the release has the program mesh.
func (u *Upgrader) CheckCLIIsInstalled() error {
	if cli := u.release.ProgramFile("mesh"); !files.Exists(cli) {
		return fmt.Errorf("%s is missing: install the package mesh of the same release, or run make build", cli)
	}
	return nil
}

// ImportImages imports only the release's images and Go modules.
func (u *Upgrader) ImportImages(ctx context.Context) error {
	return u.runPhases(ctx,
		journal.Phase{Name: "carry", Run: u.release.Carry},
		journal.Phase{Name: "go", Run: u.checkBuilderGoVersion},
	)
}

// checkBuilderGoVersion returns a message that says whether the builders' Go toolchain is new enough for this Mesh
// version and, if not, how to upgrade it.
func (u *Upgrader) checkBuilderGoVersion(ctx context.Context) (string, error) {
	if u.release.GoImage() == "" {
		return "no Go toolchain was carried; builders need " + runtime.Version(), nil
	}
	current, replacement, err := u.builderGoVersion(ctx)
	if err != nil {
		return "", err
	}
	return goUpgradeAdvice(current, runtime.Version(), u.in.Node, replacement), nil
}

// builderGoVersion returns the Go version that the mesh compiles with. If that is older than this release's, it also
// returns the imported toolchain image by digest. A tag would not work: a builder may have cached what a tag resolves to.
func (u *Upgrader) builderGoVersion(ctx context.Context) (current, replacement string, err error) {
	_, client, err := u.in.ActiveRegistry(ctx)
	if err != nil {
		return "", "", err
	}
	defer client.Close()
	built, _ := client.Newest(ctx, controlplane.BuilderModule) // on error, the version is left empty and treated as outdated
	current, image := built.Artifacts["program"].Toolchain, u.release.GoImage()
	if image == "" || version.Compare(current, runtime.Version()) >= 0 {
		return current, "", nil
	}
	digest, err := client.ResolveUpstream(ctx, image)
	return current, image + "@" + digest, err
}

func goUpgradeAdvice(currentVersion, requiredVersion, node, image string) string {
	if version.Compare(currentVersion, requiredVersion) >= 0 {
		return "the mesh compiles with " + currentVersion
	}
	return fmt.Sprintf("this release uses %s, and the mesh was built with %s. Unless you use --apply, run this for each builder:\n"+
		"        mesh assign builder --node %s --set toolchain-go=%s && %s",
		requiredVersion, cmp.Or(currentVersion, "an unknown version"), node, image, hint.Apply(controlplane.BuilderModule))
}
