package genesis

import (
	"cmp"
	"context"
	"fmt"
	"go/version"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/preflight"
)

// Upgrade gives a running mesh what it needs to build a newer release of itself: images, Go modules and
// source. It changes nothing on any node; the operator builds and pushes afterwards. It is safe to repeat.
func (in *Installer) Upgrade(ctx context.Context) error {
	if check := preflight.CheckSource(in.Source); check.Level == preflight.Fail {
		return fmt.Errorf("%s; %s", check.Message, check.Fix)
	}
	return in.rerunPhases(ctx,
		journal.Phase{Name: "carry", Run: in.importCarried},
		journal.Phase{Name: "source", Run: in.fetchSource},
		journal.Phase{Name: "go", Run: in.checkToolchain},
	)
}

// ImportImages is [Installer.Upgrade] without the source.
func (in *Installer) ImportImages(ctx context.Context) error {
	return in.rerunPhases(ctx,
		journal.Phase{Name: "carry", Run: in.importCarried},
		journal.Phase{Name: "go", Run: in.checkToolchain},
	)
}

// rerunPhases repeats phases in a running mesh. They stay out of the journal, which describes the
// installation.
func (in *Installer) rerunPhases(ctx context.Context, phases ...journal.Phase) error {
	if err := in.resolveDir(); err != nil {
		return err
	}
	if !in.layout().HandedOver() {
		return fmt.Errorf("no mesh is installed in %s: check --dir, or run mesh-genesis install", in.Dir)
	}
	unlock, err := in.startRun(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err := in.loadInstallation(); err != nil {
		return err
	}
	for _, p := range phases {
		note, err := p.Run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", p.Name, err)
		}
		fmt.Fprintf(in.Out, "%-7s %s\n", p.Name, note)
	}
	return nil
}

// checkToolchain reports whether the builders' Go can compile this release, and how to replace it otherwise.
func (in *Installer) checkToolchain(ctx context.Context) (string, error) {
	_, client, err := in.activeRegistry(ctx)
	if err != nil {
		return "", err
	}
	defer client.Close()
	// A builder keeps the first image that a tag resolved to, so the command names the digest.
	image := in.toolchains["go"]
	if image == "" {
		return "no Go toolchain was carried; builders need " + runtime.Version(), nil
	}
	digest, err := client.ResolveUpstream(ctx, image)
	if err != nil {
		return "", err
	}
	built, _ := client.Newest(ctx, controlplane.BuilderModule) // an unknown version counts as too old
	return toolchainAdvice(built.Artifacts["program"].Toolchain, runtime.Version(), in.Node, image+"@"+digest), nil
}

func toolchainAdvice(have, want, node, image string) string {
	if version.Compare(have, want) >= 0 {
		return "the mesh compiles with " + have
	}
	return fmt.Sprintf("this release uses %s, and the mesh was built with %s. Before you build, run this for each builder:\n"+
		"        mesh assign builder --node %s --set toolchain-go=%s && mesh push %[3]s", want, cmp.Or(have, "an unknown version"), node, image)
}

// InstallationOf returns the directory of the mesh that builds itself from the bare repository, if any.
func InstallationOf(bare string) (dir string, ok bool) {
	bare, err := filepath.Abs(bare)
	if err != nil {
		return "", false
	}
	dir, ok = strings.CutSuffix(bare, layout.Layout{Dir: "/"}.SourceDir())
	return dir, ok && layout.Layout{Dir: dir}.HandedOver()
}
