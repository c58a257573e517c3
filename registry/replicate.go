package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

// Replication is the progress or result of [Client.Replicate].
type Replication struct {
	Done, Total int      // counts of manifests and indexes
	Bytes       int64    // size of the blobs uploaded
	Missing     []string // content missing from the source, as "repository@digest: reason"
}

// ReplicationOptions configures [Client.Replicate].
type ReplicationOptions struct {
	Repositories []string // repositories to copy; nil means all, which requires [ActionList] on the source
	// KeepTags prevents overwriting tags that already exist in the destination. Set it if the destination has
	// newer data. It does not affect lists of attachments (OCI referrers indexes), which are always merged.
	KeepTags bool
	Progress func(Replication) // called from one goroutine at a time; may be nil
}

// replicationWorkers is the number of repositories copied concurrently.
const replicationWorkers = 4

// Replicate copies this registry's content to another registry, keeping the repository names. It copies
// manifests, indexes, blobs, attachments and tags, and deletes nothing.
//
// Content that the destination already has is skipped. Calling Replicate again therefore resumes an
// interrupted copy or restores lost content. Content missing from the source is listed in the result and is
// not an error.
//
// Referenced content is pushed first: a module's images, for example, precede its manifest. Each manifest is
// read back after it is pushed.
//
// The source token needs [ActionPull]. The destination token needs [ActionPull] and [ActionPush].
func (c *Client) Replicate(ctx context.Context, to *Client, options ReplicationOptions) (Replication, error) {
	repositories := options.Repositories
	if repositories == nil {
		var err error
		if repositories, err = c.Repositories(ctx); err != nil {
			return Replication{}, err
		}
	}
	r := &replicator{from: c, to: to, options: options, blobRepos: map[string]string{}}
	contents := make([][]Content, len(repositories))
	err := forEachRepository(ctx, repositories, func(ctx context.Context, i int) error {
		var dangling []Tag
		var err error
		contents[i], dangling, err = c.ContentsOf(ctx, repositories[i])
		r.updateProgress(func(progress *Replication) {
			progress.Total += len(contents[i])
			for _, tag := range dangling {
				progress.Missing = append(progress.Missing, fmt.Sprintf("%s:%s: manifest is missing", tag.Repository, tag.Name))
			}
		})
		return err
	})
	if err != nil {
		return r.progress, fmt.Errorf("list the source registry's contents: %w", err)
	}
	// Copy module manifests last, because they reference images in other repositories.
	for _, modules := range []bool{false, true} {
		if err = forEachRepository(ctx, repositories, func(ctx context.Context, i int) error {
			if isModuleRepository(repositories[i]) != modules {
				return nil
			}
			if err := r.copyRepository(ctx, repositories[i], contents[i]); err != nil {
				return fmt.Errorf("copy repository %s: %w", repositories[i], err)
			}
			return nil
		}); err != nil {
			break
		}
	}
	slices.Sort(r.progress.Missing)
	return r.progress, err
}

// isModuleRepository reports whether a repository holds module manifests.
func isModuleRepository(repository string) bool {
	module, found := strings.CutPrefix(repository, ManifestRepository(""))
	return found && !strings.Contains(module, "/")
}

// forEachRepository calls work concurrently for each repository, and cancels the rest on the first error.
func forEachRepository(ctx context.Context, repositories []string, work func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(replicationWorkers)
	for i := range repositories {
		group.Go(func() error { return work(ctx, i) })
	}
	return group.Wait()
}

// replicator holds the state of one [Client.Replicate] call.
type replicator struct {
	from, to *Client
	options  ReplicationOptions

	mu        sync.Mutex
	progress  Replication
	blobRepos map[string]string // blob digest -> a destination repository that has it
}

func (r *replicator) updateProgress(change func(*Replication)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.progress)
	if r.options.Progress != nil {
		r.options.Progress(r.progress)
	}
}

// sourceDamagedError reports referenced content that is missing or damaged in the source registry.
type sourceDamagedError struct{ error }

// copyRepository copies a repository's OCI manifests. An image index is copied after the manifests that it
// lists. If the source registry lacks one of them, the index is reported as missing too.
func (r *replicator) copyRepository(ctx context.Context, repository string, contents []Content) error {
	tags, err := r.to.Tags(ctx, repository)
	if err != nil {
		return err
	}
	byDigest := map[string]Content{}
	for _, content := range contents {
		byDigest[content.Digest] = content
	}
	seen := map[string]error{} // outcome of copying each manifest, by digest
	var visit func(content Content) error
	visit = func(content Content) error {
		if lost, done := seen[content.Digest]; done {
			return lost
		}
		var err error
		for _, child := range content.Children {
			if childContent, ok := byDigest[child]; err != nil {
				break
			} else if ok {
				err = visit(childContent)
			} else {
				err = r.classifySourceReadError(ctx, content, fmt.Errorf("manifest %s is missing", child))
			}
		}
		if err == nil {
			err = r.copyManifestAndBlobs(ctx, content, tags)
		}
		seen[content.Digest] = err
		return err
	}
	for _, content := range contents {
		err := visit(content)
		var lost sourceDamagedError
		if err != nil && !errors.As(err, &lost) {
			return err
		}
		r.updateProgress(func(progress *Replication) {
			progress.Done++
			if err != nil {
				progress.Missing = append(progress.Missing, fmt.Sprintf("%s@%s: %s", repository, content.Digest, lost))
			}
		})
	}
	return nil
}

// copyManifestAndBlobs copies an OCI manifest or index, with its blobs and any missing tags. It checks the
// blobs even if the destination already has the manifest, because the destination may have lost some.
func (r *replicator) copyManifestAndBlobs(ctx context.Context, content Content, destTags []string) error {
	tags, err := r.missingTags(ctx, content, destTags)
	if err != nil {
		return err
	}
	var d rawManifest
	if len(tags) > 0 {
		d, err = r.from.getRawManifest(ctx, content.Repository, content.Digest)
		if NotFound(err) {
			return nil // the manifest was deleted from the source after it was listed
		}
		if err != nil {
			return err
		}
	}
	for _, blob := range content.Blobs {
		var lost sourceDamagedError
		if err := r.copyBlob(ctx, content.Repository, blob); errors.As(err, &lost) {
			return r.classifySourceReadError(ctx, content, lost)
		} else if err != nil {
			return err
		}
	}
	for _, tag := range tags {
		if err := r.to.putManifest(ctx, content.Repository, tag, d); err != nil {
			return err
		}
	}
	return nil
}

// classifySourceReadError handles a failed read from the source registry. It returns nil if the OCI manifest
// was deleted during the copy. If the manifest still exists, its content is damaged, and the result is a
// sourceDamagedError that wraps cause.
func (r *replicator) classifySourceReadError(ctx context.Context, content Content, cause error) error {
	err := r.from.Resolve(ctx, content.Repository, content.Digest)
	if NotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	return sourceDamagedError{cause}
}

// missingTags returns the tags of an OCI manifest that the destination registry still needs. These may
// include the [ContentTag], which protects the manifest from garbage collection.
//
// destTags lists the destination's existing tags. A crash can corrupt a tag, so corrupt tags count as
// missing.
func (r *replicator) missingTags(ctx context.Context, content Content, destTags []string) ([]string, error) {
	var missing []string
	contentTag := ContentTag(content.Digest)
	if err := r.to.checkManifestExists(ctx, content.Repository, contentTag); isMissingOrBrokenTag(err) {
		missing = append(missing, contentTag)
	} else if err != nil {
		return nil, fmt.Errorf("check whether the destination registry has tag %s:%s: %w", content.Repository, contentTag, err)
	}
	for _, tag := range content.Tags {
		if tag == contentTag {
			continue
		}
		needed, err := r.shouldPushTag(ctx, content, tag, destTags)
		if err != nil {
			return nil, err
		}
		if needed {
			missing = append(missing, tag)
		}
	}
	return missing, nil
}

// isMissingOrBrokenTag reports whether err means that a tag must be pushed again: the tag was not found, or
// the registry returned HTTP 500.
//
// The registry returns 500 when a full disk has left the tag's file empty. If the 500 has another cause, the
// push will fail and report that cause.
func isMissingOrBrokenTag(err error) bool {
	var status *StatusError
	return NotFound(err) || (errors.As(err, &status) && status.Status == http.StatusInternalServerError)
}

// shouldPushTag reports whether a mutable tag must be pushed to the destination registry.
//
// A tag may name an OCI referrers index, which lists a manifest's attachments. Such an index must be merged
// rather than overwritten. If the destination has a different index, shouldPushTag does the merge itself and
// returns false.
func (r *replicator) shouldPushTag(ctx context.Context, content Content, tag string, destTags []string) (bool, error) {
	if _, found := slices.BinarySearch(destTags, tag); !found {
		return true, nil
	}
	current, err := r.to.getRawManifest(ctx, content.Repository, tag)
	switch {
	case isMissingOrBrokenTag(err):
		return true, nil
	case err != nil || current.digest() == content.Digest:
		return false, err
	}
	if subject := strings.Replace(tag, "-", ":", 1); IsDigest(subject) {
		return false, r.mergeReferrers(ctx, content.Repository, subject)
	}
	return !r.options.KeepTags, nil
}

// mergeReferrers adds the attachments that the source registry lists for a manifest to the destination's OCI
// referrers index.
func (r *replicator) mergeReferrers(ctx context.Context, repository, subject string) error {
	index, err := r.from.readReferrers(ctx, repository, subject)
	if err != nil {
		return err
	}
	for _, entry := range index.Manifests {
		if err := r.to.addReferrer(ctx, Subject{Repository: repository, Digest: subject}, entry); err != nil {
			return err
		}
	}
	return nil
}

// copyBlob copies a blob, or mounts it if another destination repository already has it.
func (r *replicator) copyBlob(ctx context.Context, repository string, blob Blob) error {
	r.mu.Lock()
	mountFrom := r.blobRepos[blob.Digest]
	r.mu.Unlock()
	if mountFrom == repository {
		return nil
	}
	if mountFrom != "" {
		if done, err := r.to.MountBlob(ctx, repository, blob.Digest, mountFrom); err == nil && done {
			return nil
		}
	}
	var sent int64
	err := r.to.PushBlob(ctx, repository, blob.Digest, blob.Size, func() (io.ReadCloser, error) {
		body, size, err := r.from.Blob(ctx, repository, blob.Digest)
		if NotFound(err) {
			return nil, permanentError{sourceDamagedError{fmt.Errorf("blob %s is missing", blob.Digest)}}
		}
		sent = size
		return body, err
	})
	if errors.Is(err, ErrDigest) {
		return sourceDamagedError{fmt.Errorf("blob %s is damaged: %w", blob.Digest, err)}
	}
	if err != nil {
		return err
	}
	if sent > 0 {
		if exists, err := r.to.blobExists(ctx, repository, blob); err != nil {
			return err
		} else if !exists {
			return fmt.Errorf("push blob %s to repository %s: the registry accepted the upload but does not have the blob", blob.Digest, repository)
		}
	}
	r.updateProgress(func(progress *Replication) {
		progress.Bytes += sent
		r.blobRepos[blob.Digest] = repository
	})
	return nil
}
