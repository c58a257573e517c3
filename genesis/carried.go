package genesis

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/environment"
	"github.com/mesh-control/mesh/genesis/internal/images"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/install/foundation"
)

// releaseFile marks the carried directory of a released package, and contains its version. Unlike the output of `make
// carried`, a package is also installed on machines that reach public registries, so it does not imply Offline.
const releaseFile = "release"

// importShippedImagesAndGoModules imports the container images and Go modules shipped with the installer
// (--carried). If no images were shipped, it assembles the required ones from this machine's installed
// packages.
func (in *installSteps) importShippedImagesAndGoModules(ctx context.Context) (string, error) {
	in.machineGoProxy = environment.GoProxy(ctx)
	in.builderGoProxy = in.omitURLWithCredentials(controlplane.BuilderModule, "go-proxy", in.machineGoProxy)
	if in.Engine == noengine.Name {
		if err := (images.Importer{Layout: in.Layout(), Offline: in.Offline}).RecordNoImages(); err != nil {
			return "", err
		}
		return "no images; the builder uses this machine's Go", noengine.ShareGoCaches(ctx, in.Layout())
	}
	all, err := carried.ReadIndex(in.CarriedDirectory())
	fromBundle := len(all) > 0
	if err == nil && !fromBundle {
		all, err = in.assembleImages(ctx)
	}
	if err != nil {
		return "", err
	}
	_, client, err := in.ActiveRegistry(ctx)
	if err != nil {
		return "", err
	}
	defer client.Close()
	airGapped := fromBundle && !files.Exists(filepath.Join(in.CarriedDirectory(), releaseFile))
	release, err := in.importFromRelease(func(release images.Release) error {
		importer := images.Importer{Layout: in.Layout(), Release: release, Offline: in.Offline, Out: in.Out}
		if err := importer.Import(ctx, client, all, airGapped); err != nil {
			return err
		}
		if err := importer.ImportPrograms(ctx, client, in.CarriedDirectory()); err != nil {
			return err
		}
		if err := importer.ImportGoModules(ctx, in.CarriedDirectory()); err != nil {
			return fmt.Errorf("copy the Go modules shipped with the installer: %w", err)
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	in.toolchains = images.Toolchains(all)
	if release.Defer && release.URL != "" {
		return fmt.Sprintf("%d images; optional ones are downloaded on first use from %s", len(all), release.URL), nil
	}
	return fmt.Sprintf("%d images", len(all)), nil
}

// programFile returns the path of one of this release's programs, which by default are next to the running executable.
func (in *installSteps) programFile(name string) string {
	self, _ := os.Executable() // without it, the caller finds no such file
	return filepath.Join(cmp.Or(in.Programs, filepath.Dir(self)), name)
}

// assembleImages builds the base, toolchain and server container images from this machine's installed
// packages.
func (in *installSteps) assembleImages(ctx context.Context) ([]carried.Image, error) {
	makers, err := carried.Toolchains(append([]string{"go"}, in.Toolchains...)...)
	if err != nil {
		return nil, err
	}
	makers = append(makers, carried.Busybox, carried.BuildKit(in.Out))
	makers = append(makers, carried.System{}.Providers()...)
	if registry := in.programFile("mesh-registry"); files.Exists(registry) {
		makers = append(makers, carried.Registry(registry))
	}
	// A running mesh needs no server images, but takes the patches in those packages that are still installed.
	isNew := !in.Layout().HandedOver()
	if _, err := foundation.PostgresBin(); isNew || err == nil {
		makers = append(makers, carried.Postgres)
	}
	if _, err := foundation.BrokerBin(); (isNew || err == nil) && in.Foundation == FoundationContainers && !in.Services.HasBroker() {
		makers = append(makers, carried.Broker)
	}
	return carried.Make(ctx, in.CarriedDirectory(), makers...)
}
