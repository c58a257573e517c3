package builder

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/machines/userdata"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

const remedyBuildQEMU = "mesh build " + vm.Module + ", then build this module again"

var qemuImage = schema.RegistryName + "/" + registry.ImageRepository(vm.Module, vm.ImageArtifact)

// vmArtifact names the artifact that the builder adds for a disk that VMs use.
func vmArtifact(disk string) string { return disk + "-vm" }

// buildVMs replaces each VM in the module with the container or job that runs it.
func (r *buildRun) buildVMs(ctx context.Context) error {
	images := map[string]bool{}
	for i, resource := range r.module.Resources {
		if resource.Type != schema.TypeVM {
			continue
		}
		disk, err := r.checkDisk(ctx, resource.Artifact)
		if err != nil {
			return err
		}
		if resource.Disk != 0 && resource.Disk < disk.Size {
			return fault.Failed(ReasonInvalidModule, `raise "disk", which is in bytes, or remove it`,
				"resource %s: a disk of %d bytes is smaller than its image, which has %d", resource.ID, resource.Disk, disk.Size)
		}
		if slices.Contains(vm.GuestPorts(resource, "tcp"), vm.SSHPort) {
			return fault.Failed(ReasonInvalidModule, "use another port", "resource %s: port %d is reserved for mesh ssh", resource.ID, vm.SSHPort)
		}
		name := vmArtifact(resource.Artifact)
		if !images[name] && r.job.Promote == nil {
			if r.staged[name], err = r.buildVMImage(ctx, resource.Artifact, disk); err != nil {
				return err
			}
			images[name] = true
		}
		r.module.Resources[i] = vm.Container(r.module.Name, resource, disk.DiskImage)
		r.module.Resources[i].Artifact = name
		r.module.Resources[i].Env = map[string]string{schema.EnvVMConfigPrefix: userdata.ConfigPrefix}
		r.requireCapabilities(schema.CapabilityContainers, schema.CapabilityVMs)
		if !resource.Emulate {
			r.requireCapabilities(schema.CapabilityKVM)
		}
	}
	return nil
}

func (r *buildRun) requireCapabilities(names ...string) {
	for _, name := range names {
		if !slices.Contains(r.module.Capabilities, name) {
			r.module.Capabilities = append(r.module.Capabilities, name)
		}
	}
}

// buildVMImage stacks the disk's layer and mesh-vm on QEMU's image. It copies neither the disk nor QEMU.
func (r *buildRun) buildVMImage(ctx context.Context, artifact string, disk *checkedDisk) (*stagedArtifact, error) {
	name := vmArtifact(artifact)
	if err := r.checkUsableByVM(artifact, disk); err != nil {
		return nil, err
	}
	supervisor, err := r.findSupervisor(ctx)
	if err != nil {
		return nil, err
	}
	bases := newBaseImages(r, name)
	base, err := bases.copyBaseImageToRegistry(ctx, qemuImage, diskPlatform)
	if err != nil {
		return nil, err
	}
	staged := &stagedArtifact{used: append(bases.listImagesForProvenance(),
		provenance.Image(schema.RegistryName+"/"+registry.ImageRepository(vm.Module, vm.SupervisorArtifact), supervisor.Digest))}
	spec := registry.BundleImage{
		Layer: filepath.Join(r.dir, name+".tar"), Digest: supervisor.Digest, Size: supervisor.Size, Platform: diskPlatform,
		Base: schema.RegistryName + "/" + base.Repository + "@" + base.Digest, Entrypoint: []string{vm.Program},
		SharedLayer: disk.Layer, SharedFrom: disk.image,
		OmitLayer: func(layer registry.StoredBlob) { staged.baseLayers = append(staged.baseLayers, layer) },
	}
	if err := r.downloadBlob(ctx, registry.ManifestRepository(vm.Module), supervisor.Digest, spec.Layer); err != nil {
		return nil, fault.Failed(ReasonUpstream, remedyBuildQEMU, "fetch mesh-vm: %w", err)
	}
	if staged.layout, err = r.createScratchDir(name, "image"); err != nil {
		return nil, err
	}
	image, err := r.builder.Registry.BundleImage(ctx, staged.layout, spec)
	if err != nil {
		return nil, fault.Failed(ReasonUpstream, remedyBuildQEMU, "add QEMU to the disk in artifact %s: %w", artifact, err)
	}
	staged.built = schema.Built{
		Kind: schema.KindImage, Digest: image.Digest, Size: image.Size, MediaType: image.MediaType, Platforms: image.Platforms,
		Toolchain: recipe.ImageFormat, Bases: bases.digests,
	}
	r.logf(name, "built %s from %s and %s", image.Digest, artifact, qemuImage)
	return staged, nil
}

func (r *buildRun) checkUsableByVM(artifact string, disk *checkedDisk) error {
	const remedyStage = "end the Dockerfile with FROM scratch and COPY --chmod=0644 DISK /disk/"
	name, file := vmArtifact(artifact), disk.Header
	byOwner, byGroup := file.Uid == vm.UID && file.Mode&0o400 != 0, file.Gid == vm.UID && file.Mode&0o040 != 0
	switch _, taken := r.module.Artifacts[name]; {
	case taken || len(name) > 63:
		return fault.Failed(ReasonInvalidModule, "rename artifact "+artifact, "the VM's image needs the artifact name %s, which is taken or too long", name)
	case disk.Foreign != "": // it would hide a file of QEMU's image
		return fault.Failed(ReasonInvalidModule, remedyStage, "artifact %s: the layer with the disk also changes %q", artifact, disk.Foreign)
	case !byOwner && !byGroup && file.Mode&0o004 == 0:
		return fault.Failed(ReasonInvalidModule, remedyStage, "artifact %s: QEMU runs as user %d, who cannot read %q", artifact, vm.UID, disk.Path)
	}
	return nil
}

// findSupervisor returns the newest build of mesh-vm.
func (r *buildRun) findSupervisor(ctx context.Context) (schema.Variant, error) {
	qemu, err := r.builder.Registry.Newest(ctx, vm.Module)
	if err != nil && !registry.NotFound(err) {
		return schema.Variant{}, fault.Failed(ReasonUpstream, "check that the registry is reachable", "find QEMU: %w", err)
	}
	built, ok := qemu.Artifacts[vm.SupervisorArtifact]
	if !ok {
		return schema.Variant{}, fault.Failed(ReasonUnpublished, remedyBuildQEMU, "VMs need Mesh's module %s, which is not built yet for this version", vm.Module)
	}
	return variantFor(built, diskPlatform), nil
}

// hasOtherSupervisor reports whether a manifest's VMs have another mesh-vm than a new build would get.
func (r *buildRun) hasOtherSupervisor(ctx context.Context, m *schema.Manifest) (bool, error) {
	i := slices.IndexFunc(r.module.Resources, func(resource schema.Resource) bool { return resource.Type == schema.TypeVM })
	if i < 0 || r.job.Verify {
		return false, nil
	}
	supervisor, err := r.findSupervisor(ctx)
	if err != nil {
		return false, err
	}
	name := vmArtifact(r.module.Resources[i].Artifact)
	image, err := r.builder.Registry.ReadImage(ctx, registry.ImageRepository(m.Module, name), m.Artifacts[name].Digest, diskPlatform)
	if err != nil {
		return false, fault.Failed(ReasonPublish, "check that the registry is reachable", "read the current image of artifact %s: %w", name, err)
	}
	return !slices.ContainsFunc(image.Layers, func(layer registry.StoredBlob) bool { return layer.Digest == supervisor.Digest }), nil
}

func (r *buildRun) downloadBlob(ctx context.Context, repository, digest, name string) error {
	body, _, err := r.builder.Registry.Blob(ctx, repository, digest)
	if err != nil {
		return err
	}
	defer body.Close()
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, body)
	return errors.Join(err, file.Close())
}
