package host

import (
	"context"
	"slices"
	"sync"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/schema"
)

// imagePrefetcher pulls images in the background, before any container needs them. The node's declaration
// lists them in site.cacheImages. The host applies the declaration without waiting for these pulls.
type imagePrefetcher struct {
	*environment
	locks         *nodeLocks
	node          *nodeState
	presentImages *sync.Map
	store         *artifactStore

	mu            sync.Mutex
	declaration   *schema.Declaration
	cancelAndWait func() // nil when not running
}

// follow prefetches d's images until the prefetcher is stopped or ctx is done. It cancels the pulls for any other declaration, and
// starts none while an update downloads.
func (p *imagePrefetcher) follow(ctx context.Context, d *schema.Declaration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.declaration != d {
		p.cancel()
	}
	if p.cancelAndWait != nil || d == nil || len(d.Site.CacheImages) == 0 || p.engine == nil || p.locks.downloads.InUse() {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		p.prefetchImages(ctx, d.Site.CacheImages)
	}()
	p.declaration, p.cancelAndWait = d, func() { cancel(); <-ended }
}

// stop cancels the pulls.
func (p *imagePrefetcher) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cancel()
}

// cancel requires p.mu.
func (p *imagePrefetcher) cancel() {
	if p.cancelAndWait != nil {
		p.cancelAndWait()
		p.cancelAndWait = nil
	}
}

func (p *imagePrefetcher) prefetchImages(ctx context.Context, images []string) {
	retry := p.waits.FirstRetry
	for ctx.Err() == nil {
		pause := p.waits.Prefetch
		if p.pullMissingImages(ctx, images) {
			retry = p.waits.FirstRetry
		} else {
			pause, retry = retry, min(2*retry, p.waits.Prefetch)
		}
		backoff.Sleep(ctx, pause)
	}
}

// pullMissingImages pulls the images that the engine lacks, and reports whether all pulls succeeded. It
// continues after a failure.
func (p *imagePrefetcher) pullMissingImages(ctx context.Context, images []string) bool {
	all := true
	for _, image := range images {
		reference, missing := p.lookupImage(ctx, image)
		if !missing {
			continue
		}
		err := p.engine.Pull(ctx, reference)
		if ctx.Err() != nil {
			return false
		}
		if err != nil {
			all = false
			p.log.Warn("failed to prefetch image", "image", image, "error", err)
			continue
		}
		p.log.Info("image cached", "image", image)
		trySignal(p.reportDue)
	}
	return all
}

// lookupImage returns the container engine's name for an image in the declaration, and whether the image
// still has to be pulled.
func (p *imagePrefetcher) lookupImage(ctx context.Context, declared string) (reference string, missing bool) {
	reference = p.store.engineImageName(declared)
	_, have := p.engine.HasImage(ctx, reference)
	return reference, !have
}

// pullNow pulls an image that is needed at once. It stops the prefetching, because the engine limits concurrent downloads.
func (p *imagePrefetcher) pullNow(ctx context.Context, reference string) error {
	p.stop()
	return p.engine.Pull(ctx, reference)
}

// pulledImages returns the declared images that the engine has, or nil if the engine is unreachable.
func (p *imagePrefetcher) pulledImages(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, p.waits.ProbeTimeout)
	defer cancel()
	ready := []string{}
	if d := p.node.currentDeclaration(); d != nil {
		ready = slices.DeleteFunc(declaredImages(*d), func(image string) bool {
			if _, present := p.presentImages.Load(image); present {
				return false
			}
			_, missing := p.lookupImage(ctx, image)
			if !missing {
				p.presentImages.Store(image, true)
			}
			return missing
		})
	}
	if p.engine.Ping(ctx) != nil {
		return nil // the engine is unreachable, so the image lookups above cannot be trusted
	}
	return ready
}

// declaredImages returns the images that a node needs, sorted: those that its containers run, and those
// listed in d.Site.CacheImages.
func declaredImages(d schema.Declaration) []string {
	images := append([]string{}, d.Site.CacheImages...)
	for _, r := range d.Resources {
		if r.RunsImage() {
			images = append(images, r.Image)
		}
	}
	slices.Sort(images)
	return slices.Compact(images)
}
