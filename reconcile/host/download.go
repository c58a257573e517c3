package host

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// downloadArtifacts fetches the images and archives that the update needs, before it changes any resource.
func (u *moduleUpdate) downloadArtifacts(ctx context.Context) {
	var downloads sync.WaitGroup
	defer downloads.Wait()
	for _, step := range u.steps {
		if step.Action == Refuse {
			u.failResource(step.ID, errors.New(step.Reason))
		}
		w, _ := findResourceByID(u.resources, step.ID)
		setAside := u.snapshot.previous[w.ID].Labels[engine.LabelSpec] == w.Spec
		hasArtifact := w.Type == schema.TypeArchive || w.Type == schema.TypeContainer
		if setAside || !hasArtifact || !slices.Contains([]Action{Create, Update, Replace}, step.Action) {
			continue
		}
		downloads.Go(func() {
			if err := u.download(ctx, w); err != nil {
				u.failResource(w.ID, err)
			}
		})
	}
}

func (u *moduleUpdate) download(ctx context.Context, w DesiredResource) error {
	if !u.restoring { // pruning keeps the last working version
		done := u.turn.Note("the node's clean-up")
		u.locks.pruning.await(u.active)
		done()
	}
	if w.Type == schema.TypeContainer {
		return u.pullImageIfMissing(ctx, w)
	}
	if u.archives.isArchiveStaged(w) {
		return nil
	}
	return u.runDownload(ctx, w, func(ctx context.Context) error { return u.archives.stageArchive(ctx, w) })
}

func (u *moduleUpdate) pullImageIfMissing(ctx context.Context, w DesiredResource) error {
	if w.Image == "" { // a definition that was reconstructed from an existing container has no image reference
		return errors.New("cannot recreate the missing container, because its image is unknown; push a working version of the module")
	}
	reference, missing := u.prefetcher.lookupImage(ctx, w.Image)
	if !missing {
		return nil
	}
	return u.runDownload(ctx, w, func(ctx context.Context) error { return u.prefetcher.pullNow(ctx, reference) })
}

// runDownload calls download in one of the node's slots. A rollback needs none.
func (u *moduleUpdate) runDownload(ctx context.Context, w DesiredResource, download func(context.Context) error) error {
	ctx, cancel := u.whileArtifactIsWanted(ctx, w)
	defer cancel()
	if !u.restoring {
		done := u.turn.Note("the downloads of other modules")
		release, err := u.locks.downloads.Take(ctx, u.waits.SlotLease)
		done()
		if err != nil {
			return err
		}
		defer release()
	}
	defer u.turn.Note("the download for " + w.ID)()
	return downloadError(download(ctx))
}

// whileArtifactIsWanted returns a context that ends when a newer part of the module no longer has w's image or archive. A stalled
// download thus cannot delay the module's stop or its next version, and another change does not discard its progress.
func (u *moduleUpdate) whileArtifactIsWanted(ctx context.Context, w DesiredResource) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	usesArtifact := func(r schema.Resource) bool {
		return r.Image == w.Image && r.Digest == w.Digest && r.Source == w.Source
	}
	go func() {
		defer cancel()
		for ctx.Err() == nil {
			changed := u.runners.Changed()
			if u.current.Err() != nil && !slices.ContainsFunc(resourcesOf(u.node.currentDeclaration().Resources, u.module), usesArtifact) {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}()
	return ctx, cancel
}

// takeStartSlot waits until the node has room for another container's start. A rollback does not wait.
func (u *moduleUpdate) takeStartSlot(step Step, w DesiredResource) error {
	if w.Type != schema.TypeContainer || u.restoring || step.Action == Restart || (step.Action == Start && u.snapshot.observed.Items[w.ID].Running) {
		return nil
	}
	defer u.turn.Note("the starts of other modules")()
	var err error
	u.startSlot, err = u.locks.starts.Take(u.active, u.waits.SlotLease)
	return err
}

// releaseStartSlot must precede each wait. A start that follows a stop takes no slot again, because its application is down.
func (u *moduleUpdate) releaseStartSlot() {
	if u.startSlot != nil {
		u.startSlot()
	}
}
