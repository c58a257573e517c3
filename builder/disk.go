package builder

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/internal/buildkit"
	"github.com/mesh-control/mesh/internal/files"
)

// diskPollInterval is how often free disk space is checked during a build.
const diskPollInterval = 200 * time.Millisecond

// cancelOnLowDiskSpace returns a context that is cancelled when a disk used by builds runs low on space. This
// protects the machine's other workloads. The cancellation cause is a [fault.Error].
func (b *Builder) cancelOnLowDiskSpace(parent context.Context) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	disks := []string{b.Work}
	if b.Engine != nil {
		// Also watch the container engine's disk. If the engine is unreachable, carry on: a build that needs
		// it fails later anyway.
		if root, err := b.engineDataDir(ctx); err == nil {
			disks = append(disks, pathsOnEngineDisks(root, files.Exists)...)
		}
	}
	checkDisks := func() {
		for _, dir := range disks {
			if err := b.checkFreeSpace(dir); err != nil {
				cancel(err)
			}
		}
	}
	checkDisks()
	done := make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(diskPollInterval)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				checkDisks()
			}
		}
	}()
	return ctx, func() {
		cancel(nil)
		<-done
	}
}

// pathsOnEngineDisks returns paths through which the builder can measure the container engine's disks. There
// are none for a remote engine.
//
// A builder in a container cannot see the engine's data directory. But its own root file system is in the
// image store, wherever that is, and Docker mounts /etc/hostname from the data directory, which has the volumes.
func pathsOnEngineDisks(dataDir string, exists func(string) bool) []string {
	switch {
	case exists(dataDir):
		return []string{dataDir}
	case exists("/.dockerenv"):
		return []string{"/", "/etc/hostname"}
	case exists("/run/.containerenv"):
		return []string{"/"}
	}
	return nil
}

// engineTimeout keeps an unresponsive container engine from blocking the builder.
const engineTimeout = 5 * time.Second

// engineDataDir returns the container engine's data directory.
func (b *Builder) engineDataDir(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	return b.Engine.Root(ctx)
}

// checkFreeSpace returns an error if the disk that contains dir has less than the minimum free space.
func (b *Builder) checkFreeSpace(dir string) error {
	disk, err := files.ReadSpace(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fault.Failed(ReasonWorkingDirectory, "check that the builder can read the directory", "%w", err)
	}
	minFree := b.MinFree
	if minFree == 0 {
		minFree = min(DefaultMinFree, disk.Total/20)
	}
	if disk.Free >= minFree {
		return nil
	}
	if dir != b.Work {
		dir = "the container engine's data"
	}
	return fault.Failed(ReasonDiskShort, remedyDiskShort,
		"only %d MiB are free on the disk that contains %s; builds must leave %d MiB free", disk.Free>>20, dir, minFree>>20)
}

// DeleteCache deletes the part of BuildKit's cache that no running build uses, and the builder's copies of its layers.
func (b *Builder) DeleteCache(ctx context.Context) error {
	if b.BuildKit == "" {
		return nil
	}
	return errors.Join(os.RemoveAll(b.bundleCachesDir()), buildkit.Prune(ctx, b.BuildKit))
}

// pruneBuildCache frees disk space for the next build by deleting BuildKit's caches.
func (b *Builder) pruneBuildCache(ctx context.Context) {
	if b.BuildKit == "" {
		return
	}
	b.logger().Warn("disk space is low: deleting the build cache")
	if err := b.DeleteCache(ctx); err != nil {
		b.logger().Warn("failed to delete the build cache", "error", err)
	}
}
