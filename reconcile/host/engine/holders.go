package engine

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
)

const (
	// holderImage is empty, so a holder retains no application's image.
	holderImage = "localhost/mesh-volume-holder:1"
	// holderPrefix precedes the name of the volume. A holder has none of the host's labels, so no update sees it.
	holderPrefix = "mesh-hold."
	emptyTarSize = 1024
)

// HoldVolume mounts a volume in a container that never starts, so that `docker volume prune` skips it.
func (e *Engine) HoldVolume(ctx context.Context, volume string) error {
	if _, err := e.inspect(ctx, holderPrefix+volume); !errors.Is(err, ErrNotFound) {
		return err
	}
	if _, exists := e.HasImage(ctx, holderImage); !exists {
		source := client.ImageImportSource{Source: bytes.NewReader(make([]byte, emptyTarSize)), SourceName: "-"}
		progress, err := e.cli.ImageImport(ctx, source, holderImage, client.ImageImportOptions{})
		if err != nil {
			return wrapEngineError("create image", holderImage, err)
		}
		_, _ = io.Copy(io.Discard, progress) // after a failure, the next call reports the missing image
		progress.Close()
	}
	_, err := e.cli.ContainerCreate(ctx, client.ContainerCreateOptions{
		Name: holderPrefix + volume, Config: &container.Config{Image: holderImage, Cmd: []string{"/none"}},
		HostConfig: &container.HostConfig{NetworkMode: "none", Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: volume, Target: "/data", ReadOnly: true}}},
	})
	return wrapEngineError("create container", holderPrefix+volume, err)
}

// ReleaseVolume undoes [Engine.HoldVolume].
func (e *Engine) ReleaseVolume(ctx context.Context, volume string) error {
	if _, err := e.inspect(ctx, holderPrefix+volume); errors.Is(err, ErrNotFound) {
		return nil
	}
	if err := e.Remove(ctx, holderPrefix+volume); err != nil {
		return err
	}
	_ = e.RemoveImage(ctx, holderImage) // refused while another holder exists
	return nil
}
