package server

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/distribution/distribution/v3/registry/storage"
	"github.com/distribution/distribution/v3/registry/storage/driver"

	"github.com/mesh-control/mesh/registry"
)

// Distribution's directories in the storage.
const (
	storageRoot      = "/docker/registry/v2/"
	blobsRoot        = storageRoot + "blobs/"
	repositoriesRoot = storageRoot + "repositories/"
)

// collectGarbage removes unreferenced blobs that were last used before the given time. It uses the
// Distribution library's garbage collector, which assumes an idle registry. To make collection safe on a live
// registry, [sweepDriver] blocks the deletion of recently used blobs.
func (s *blobStore) collectGarbage(ctx context.Context, before cutoffs, dry bool) (registry.Collected, error) {
	s.expireOrphans()
	sweeper := &sweepDriver{StorageDriver: s.driver, store: s, before: before, dry: dry}
	namespace, err := storage.NewRegistry(ctx, sweeper)
	if err != nil {
		return registry.Collected{}, err
	}
	// RemoveUntagged is not needed, because Mesh tags everything it publishes. Unused manifests are deleted
	// separately, by `mesh registry retain`.
	err = storage.MarkAndSweep(ctx, sweeper, namespace, storage.GCOpts{Quiet: true})
	if err == nil && s.shared != nil && !dry {
		err = s.shared.prune(ctx, before.unreferenced)
	}
	return sweeper.result, err
}

// sweepDriver wraps the storage driver during garbage collection to filter and count deletions.
type sweepDriver struct {
	driver.StorageDriver
	store  *blobStore
	before cutoffs
	dry    bool
	result registry.Collected
}

// Walk lists the storage tree, treating a missing root as empty.
//
// If a directory disappears during the walk, Walk wraps the "path not found" error so that garbage collection
// stops. The Distribution library would ignore the unwrapped error, continue with an incomplete listing, and
// delete blobs that are still in use.
func (s *sweepDriver) Walk(ctx context.Context, from string, fn driver.WalkFn, options ...func(*driver.WalkOptions)) error {
	if _, err := s.Stat(ctx, from); isPathNotFound(err) {
		return nil
	}
	err := s.StorageDriver.Walk(ctx, from, func(info driver.FileInfo) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return fn(info)
	}, options...)
	if isPathNotFound(err) {
		return fmt.Errorf("list registry storage directory %s: %w", from, err)
	}
	return err
}

func isPathNotFound(err error) bool {
	var missing driver.PathNotFoundError
	return errors.As(err, &missing)
}

// Delete removes a blob or a repository's link to it, unless the blob is in use or within its grace period.
func (s *sweepDriver) Delete(ctx context.Context, target string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	target = strings.TrimSuffix(target, "/link") // delete the link file's directory, which holds nothing else
	digest := "sha256:" + path.Base(target)
	if !registry.IsDigest(digest) {
		return nil // Mesh stores only sha256 blobs
	}
	remove := func(ctx context.Context) error { return s.deleteIfUnused(ctx, target, digest) }
	if s.store.shared != nil && !s.dry {
		return s.store.shared.withClaim(ctx, digest, remove)
	}
	return remove(ctx)
}

func (s *sweepDriver) deleteIfUnused(ctx context.Context, target, digest string) error {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	info, err := s.Stat(ctx, blobPath(digest))
	if err != nil && !isPathNotFound(err) {
		return err
	}
	exists := err == nil
	young := exists && !info.ModTime().Before(s.before.unreferenced) && !s.store.isOldOrphan(digest, info.ModTime(), s.before.orphaned)
	protected := s.store.inUse[digest] > 0 || young
	if !protected && s.store.shared != nil {
		if protected, err = s.store.shared.usedSince(ctx, digest, s.before.unreferenced); err != nil {
			return err
		}
	}
	if strings.HasPrefix(target, blobsRoot) && exists {
		if protected {
			s.result.Young++
		} else {
			s.result.Blobs++
			s.result.Bytes += info.Size()
		}
	}
	if protected || s.dry {
		return nil
	}
	if err := s.StorageDriver.Delete(ctx, target); err != nil && !isPathNotFound(err) {
		return err
	}
	return nil
}
