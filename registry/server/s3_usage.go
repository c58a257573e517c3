package server

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distribution/distribution/v3/registry/storage/driver"
	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/backoff"
)

// Directories of empty marker objects. Each name starts with the hex digest of a blob.
const (
	usedDir     = "/mesh/used/"
	deletingDir = "/mesh/deleting/"
)

const (
	// deleteTimeout limits how long a collector acts on its claim to a blob.
	deleteTimeout = 20 * time.Second
	// claimExpiry is the age at which a claim is taken to be left by a registry that crashed.
	claimExpiry = 3 * deleteTimeout
	claimPoll   = 100 * time.Millisecond
	markThreads = 16
)

// s3Usage keeps one registry's garbage collection from deleting a blob that a push through another registry relies on.
//
// A push marks the blob as used and then looks for claims. A collector claims the blob and then looks for marks. S3 is
// strongly consistent, so at least one sees the other: the collector keeps the blob, or the push waits and finds it gone.
type s3Usage struct{ bucket *s3Driver }

func uniqueName() string { return strings.ToLower(rand.Text()) }

func markerPrefix(dir, digest string) string { return dir + strings.TrimPrefix(digest, "sha256:") }

// markUsed records that the blobs are in use, and waits until no collector is deleting one of them.
func (u s3Usage) markUsed(ctx context.Context, digests []string) error {
	if len(digests) == 0 {
		return nil
	}
	// Each hour has its own mark, so a mark that is old enough to be pruned is never written again.
	hour := time.Now().UTC().Format(".2006010215")
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(markThreads)
	for _, digest := range digests {
		group.Go(func() error { return u.bucket.PutContent(groupCtx, markerPrefix(usedDir, digest)+hour, nil) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return u.waitForClaims(ctx, digests, markerPrefix(usedDir, digests[0])+hour)
}

// waitForClaims waits until the claims to the blobs are released or have expired. Their age is measured from the given
// mark, which was just written, so that only the server's clock matters.
func (u s3Usage) waitForClaims(ctx context.Context, digests []string, mark string) error {
	for start := time.Now(); ; {
		claims, err := u.bucket.files(ctx, deletingDir)
		if err != nil {
			return err
		}
		claims = slices.DeleteFunc(claims, func(claim driver.FileInfo) bool {
			return !slices.ContainsFunc(digests, func(digest string) bool { return strings.HasPrefix(claim.Path(), markerPrefix(deletingDir, digest)) })
		})
		if len(claims) == 0 {
			return nil
		}
		marked, err := u.bucket.Stat(ctx, mark)
		if err != nil {
			return err
		}
		now := marked.ModTime().Add(time.Since(start))
		if !slices.ContainsFunc(claims, func(claim driver.FileInfo) bool { return now.Sub(claim.ModTime()) < claimExpiry }) {
			return nil
		}
		if !backoff.Sleep(ctx, claimPoll) {
			return ctx.Err()
		}
	}
}

// usedSince reports whether a push has used the blob since the given time.
func (u s3Usage) usedSince(ctx context.Context, digest string, since time.Time) (bool, error) {
	marks, err := u.bucket.files(ctx, markerPrefix(usedDir, digest))
	return slices.ContainsFunc(marks, func(mark driver.FileInfo) bool { return !mark.ModTime().Before(since) }), err
}

// withClaim calls remove while pushes that need the blob wait. remove must check [s3Usage.usedSince] first.
func (u s3Usage) withClaim(ctx context.Context, digest string, remove func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	claim := markerPrefix(deletingDir, digest) + "." + uniqueName()
	if err := u.bucket.PutContent(ctx, claim, nil); err != nil {
		return fmt.Errorf("claim blob %s for deletion: %w", digest, err)
	}
	if err := remove(ctx); err != nil {
		return err // the claim stays until it expires, because the server may still execute the deletion
	}
	return u.bucket.remove(ctx, claim)
}

// prune deletes the marks and claims that were written before the given time.
func (u s3Usage) prune(ctx context.Context, before time.Time) error {
	markers, err := u.bucket.files(ctx, "/mesh/")
	for _, marker := range markers {
		if err == nil && marker.ModTime().Before(before.Add(-time.Hour)) {
			err = u.bucket.remove(ctx, marker.Path())
		}
	}
	return err
}
