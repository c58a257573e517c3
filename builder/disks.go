package builder

import (
	"context"
	"errors"
	"io"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/machines/diskimage"
	"github.com/mesh-control/mesh/registry"
)

// diskPlatform is the only platform of virtual and physical machines.
const diskPlatform = "linux/amd64"

// checkedDisk is the disk in an artifact's image.
type checkedDisk struct {
	diskimage.Disk
	image registry.StoredImage
}

// checkDisk finds and checks the disk of an artifact. It pushes the image first, because only the registry has all of its layers.
// No manifest refers to the image if the check fails.
func (r *buildRun) checkDisk(ctx context.Context, artifact string) (*checkedDisk, error) {
	staged := r.staged[artifact]
	switch {
	case staged.disk != nil:
		return staged.disk, nil
	case r.builder.Registry == nil:
		return nil, fault.Refused(ReasonPublish, "start the builder with --store-credential",
			"cannot check the disk in artifact %s: this builder is not connected to the mesh's registry", artifact)
	case !staged.built.RunsOn(diskPlatform):
		return nil, fault.Failed(ReasonInvalidModule, `set "platforms": ["`+diskPlatform+`"] on the artifact`,
			"artifact %s has no disk for %s, the only platform of machines", artifact, diskPlatform)
	}
	r.logf(artifact, "checking the disk image")
	if err := r.publishImage(ctx, artifact, staged); err != nil {
		return nil, fault.Failed(ReasonPublish, "build again when the registry is reachable", "publish artifact %s: %w", artifact, err)
	}
	disk, err := r.readDisk(ctx, registry.ImageRepository(r.module.Name, artifact), staged.built.Digest)
	if invalid, ok := errors.AsType[*diskimage.InvalidError](err); ok {
		return nil, fault.Failed(ReasonInvalidModule, invalid.Remedy, "artifact %s: %w", artifact, err)
	}
	if err != nil {
		return nil, fault.Failed(ReasonPublish, "check that the registry is reachable", "check the disk in artifact %s: %w", artifact, err)
	}
	r.logf(artifact, "%s is a %s disk of %d bytes", disk.Path, disk.Format, disk.Size)
	staged.disk = disk
	return disk, nil
}

func (r *buildRun) readDisk(ctx context.Context, repository, digest string) (*checkedDisk, error) {
	image, err := r.builder.Registry.ReadImage(ctx, repository, digest, diskPlatform)
	if err != nil {
		return nil, err
	}
	var layers []string
	for _, layer := range image.Layers {
		layers = append(layers, layer.Digest)
	}
	disk, err := diskimage.Find(layers, func(layer string) (io.ReadCloser, error) {
		body, _, err := r.builder.Registry.Blob(ctx, repository, layer)
		return body, err
	})
	return &checkedDisk{disk, image}, err
}

// pinProfiles checks each profile's disk, and records it with the image's digest.
func (r *buildRun) pinProfiles(ctx context.Context) error {
	for name, profile := range r.profiles {
		artifact := r.module.Profiles[name].Artifact
		disk, err := r.checkDisk(ctx, artifact)
		if err != nil {
			return err
		}
		profile.Image, profile.Disk = imageReference(r.module.Name, artifact, r.staged[artifact].built.Digest), disk.DiskImage
		r.profiles[name] = profile
	}
	return nil
}
